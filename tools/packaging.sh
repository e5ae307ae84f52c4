# shellcheck shell=bash
# What the archive, the Debian package and the image share. Source it from the repository root.

workspace_version() { sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml; }

# The time of packaged files: SOURCE_DATE_EPOCH, or that of the commit.
source_date() { echo "${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2> /dev/null || date +%s)}"; }

# strip_programs FROM TO PROGRAM…: the servers keep their function names, which /debug/pprof shows.
strip_programs() {
  local program
  mkdir -p "$2"
  for program in "${@:3}"; do
    if [ "$program" = millrace ]; then
      strip -o "$2/$program" "$1/$program"
    else
      strip -g -w -N 'GCC_except_table*' -N 'anon.*' -o "$2/$program" "$1/$program"
    fi
  done
}

# install_documentation PREFIX ZSH_DIRECTORY: fills PREFIX/share, with the help of PREFIX/bin/millrace.
install_documentation() {
  local millrace=$1/bin/millrace share=$1/share
  install -Dm 644 -t "$share/doc/millrace" README.md CHANGELOG.md SECURITY.md
  cp -r --no-preserve=mode docs "$share/doc/millrace"
  bash tools/docs.sh "$share/doc/millrace/html"
  chmod -R u=rwX,go=rX "$share/doc"

  mkdir -p "$share"/{man/man1,bash-completion/completions,"zsh/$2",fish/vendor_completions.d}
  "$millrace" reference --man "$share/man/man1" > /dev/null
  gzip -9n "$share"/man/man1/*.1
  "$millrace" completion bash > "$share/bash-completion/completions/millrace"
  "$millrace" completion zsh > "$share/zsh/$2/_millrace"
  "$millrace" completion fish > "$share/fish/vendor_completions.d/millrace.fish"
}
