#!/usr/bin/env bash
# Checks what otherwise only `make dist`, `make run` and the long tier would show to be broken.
# Packages the programs in MILLRACE_BIN.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
. tools/lib.sh
. tests/docker/lib.sh
work=$(mktemp -d -t "millrace-test-$$-XXXXXX")
trap 'rm -rf "$work"' EXIT

recipes_expand() {
  local target
  while read -r target; do
    make --dry-run "$target" > /dev/null
  done < <(cat tests/compat/*/make.txt | sort -u)
}

# Cargo only warns about a name in a profile that matches no package, and then builds that crate at another level.
profiles_name_packages() {
  python3 - << 'EOF'
import sys
import tomllib
from pathlib import Path

known = {package["name"] for package in tomllib.loads(Path("Cargo.lock").read_text())["package"]} | {"*"}
profiles = [it for name in ("Cargo.toml", ".cargo/quick.toml") for it in tomllib.loads(Path(name).read_text())["profile"].values()]
sys.exit(" ".join(sorted({name for profile in profiles for name in profile.get("package", {})} - known)) or None)
EOF
}

# Their C and C++ take the crate's level. With the prebuilt RocksDB, no benchmark would show a lower one.
native_libraries_are_optimized() {
  local name
  for name in librocksdb-sys lz4-sys ring tikv-jemalloc-sys zstd-sys; do
    sed -n '/^\[profile.release.package]/,/^\[/p' Cargo.toml | grep -xF "$name = { opt-level = 3 }" ||
      die "the release profile does not optimize $name for speed"
  done
}

# Otherwise every first build would compile RocksDB from source.
prebuilt_rocksdb_matches() {
  grep "^rocksdb $(sed -n '/^name = "librocksdb-sys"/{n;s/.*+\(.*\)"/\1/p}' Cargo.lock) " tools/conda.lock
}

every_release_is_upgraded_from() {
  diff <(find tests/compat -mindepth 1 -type d -printf '%f\n' | sort) \
    <(sed -n 's/^export PREVIOUS ?= //p' Makefile | tr ' ' '\n' | sort)
}

every_fuzz_target_is_run() {
  diff <(grep -l '^#!\[no_main\]' tests/fuzz/fuzz_targets/*.rs | xargs basename -s .rs | sort) \
    <(env -u FUZZ_TARGETS MAKEFLAGS= make --dry-run fuzz | sed -n 's/^bash tests.fuzz.sh "[0-9]*" //p' | tr ' ' '\n' | sort)
}

check release.recipes recipes_expand
check release.profiles profiles_name_packages
check release.native_libraries native_libraries_are_optimized
check release.prebuilt_rocksdb prebuilt_rocksdb_matches
check release.upgrades every_release_is_upgraded_from
check release.fuzz_targets every_fuzz_target_is_run

artifacts=(archive)
if has dh_installsystemd || [ -n "${CI:-}" ]; then artifacts+=(deb); else say install.deb skip "needs debhelper"; fi
charts=()
[ "$(uname -m)" != x86_64 ] || charts=(chart)

# Unoptimized programs are several times as large as those of a release.
export MILLRACE_FAST_PACKAGING=1
check release.dist bash tools/dist.sh "$MILLRACE_BIN" "$work/artifacts" "${artifacts[@]}" "${charts[@]}"
not grep -q $'\tfail\t' "$work/results" && MILLRACE_ARTIFACTS=$work/artifacts bash tests/install.sh "${artifacts[@]}"
