#!/usr/bin/env bash
# Makes the Debian package from the programs in target/release: build.sh [FILE] [VERSION].
set -euo pipefail
cd "$(dirname "$0")/../.."
tools=${MILLRACE_CACHE:-$HOME/.cache/millrace}/tools
PATH=$PATH:$tools/bin
command -v cargo-deb > /dev/null || bash tests/retry.sh cargo install --quiet --locked --debug --root "$tools" cargo-deb
out=target/debian
rm -rf "$out/pages"
mkdir -p "$out/pages"
target/release/millrace reference --man "$out/pages" > /dev/null
gzip -9n "$out"/pages/*.1
for shell in bash zsh fish; do target/release/millrace completion "$shell" > "$out/millrace.$shell"; done
# With a tilde, dpkg sorts 0.3.0~dev before 0.3.0.
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | tr - '~')
cargo deb --quiet --no-build -p millrace-broker --output "${1:-$out/}" --deb-version "${2:-$version-1}"
