#!/usr/bin/env bash
# Lints the JavaScript that config.js lists. Installs eslint into the cache.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tools/lib.sh

dir=$cache/node-eslint
lock eslint
if ! cmp -s tests/eslint/package.json "$dir/installed"; then
  mkdir -p "$dir"
  cp tests/eslint/package.json "$dir"
  bash tests/retry.sh npm install --prefix "$dir" --no-audit --no-fund >&2
  cp tests/eslint/package.json "$dir/installed"
fi
NODE_PATH=$dir/node_modules "$dir/node_modules/.bin/eslint" --config tests/eslint/config.js --max-warnings 0 \
  broker/services/console/assets tests/matrix tests/src tests/tests
