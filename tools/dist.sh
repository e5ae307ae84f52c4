#!/usr/bin/env bash
# Packages compiled programs for a release: dist.sh BINARIES OUTPUT [archive] [deb] [chart].
# Always writes the SBOM and SHA256SUMS. Relative paths start at the repository root.
# With MILLRACE_FAST_PACKAGING set, as in tests, the files are hardly compressed.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
. tools/packaging.sh
umask 022

[ $# -ge 2 ] || die "usage: dist.sh BINARIES OUTPUT [archive] [deb] [chart]"
binaries=$1
output=$2
shift 2
if [ $# = 0 ]; then
  set -- archive deb
  # The chart is the same for every architecture, and conda.lock pins Helm for one.
  [ "$(uname -m)" != x86_64 ] || set -- "$@" chart
fi

version=$(workspace_version)
name=millrace-$version-$(uname -m)-linux
built=$("$binaries/millrace" --version)
[[ $built == "millrace $version "* ]] || die "$binaries has $built, but Cargo.toml has version $version"
mkdir -p "$output" target
[ -z "$(ls -A "$output")" ] || die "$output is not empty"
work=$(mktemp -d "$PWD/target/packaging.XXXXXX")
trap 'rm -rf "$work"' EXIT

build_archive() {
  local prefix=$work/$name
  strip_programs "$binaries" "$prefix/bin" millrace-broker millrace-controller millrace
  install_documentation "$prefix" site-functions
  install -m 644 -t "$prefix/share/doc/millrace" LICENSE "$work"/notices/*
  tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --mtime="@$(source_date)" \
    -I "gzip${MILLRACE_FAST_PACKAGING:+ -1}" -cf "$output/$name.tar.gz" "$name"
}

build_deb() {
  # No tilde in the file name: GitHub would rename the file, and its checksum line would no longer match.
  MILLRACE_BIN=$binaries NOTICES=$work/notices \
    bash docker/debian/build.sh "$output/millrace_$version-1_$(dpkg --print-architecture).deb"
}

build_chart() {
  local helm field chart
  helm=$(lock install && conda_package kubernetes-helm) || die "failed to install Helm"
  for chart in docker/helm/*; do
    for field in version appVersion; do
      grep -qxF "$field: $version" "$chart/Chart.yaml" || die "set $field in $chart/Chart.yaml to $version"
    done
    "$helm/bin/helm" package "$chart" --destination "$output"
  done
}

has python3 || apt_install python3
python3 tools/third_party.py "$version" "$work/notices" "$output/$name.cdx.json"
for artifact; do
  case $artifact in
    archive) build_archive ;;
    deb) build_deb ;;
    chart) build_chart ;;
    *) die "unknown artifact $artifact; choose from archive, deb and chart" ;;
  esac
done
cd "$output"
sha256sum millrace* | tee SHA256SUMS
