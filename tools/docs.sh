#!/usr/bin/env bash
# Builds the manual's site: docs.sh OUTPUT. A relative path starts at the repository root. mdBook empties OUTPUT first.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

[ $# = 1 ] || die "usage: docs.sh OUTPUT"

# Prints its prefix. conda.lock pins one architecture, so the others compile it.
install_mdbook() {
  lock install
  conda_package mdbook && return
  cargo install --locked --root "$cache/tools" "$(awk '$1 == "mdbook" { print $1 "@" $2 }' tools/conda.lock)" >&2 &&
    echo "$cache/tools"
}

prefix=$(install_mdbook) || die "failed to install mdBook"
book=$(mktemp -d)
trap 'rm -rf "$book"' EXIT
cp -r docs "$book/src"
mv "$book"/src/{book.toml,site.css} "$book"

# In docs/, these pages only link to the files of the repository root.
sed 's|](docs/|](|g' CHANGELOG.md > "$book/src/changelog.md"
sed 's|](docs/|](|g' SECURITY.md > "$book/src/security-policy.md"

MDBOOK_LOG=warn "$prefix/bin/mdbook" build "$book" --dest-dir "$(realpath -m "$1")"
