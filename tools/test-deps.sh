#!/usr/bin/env bash
# Installs what the tests need beyond the build. Outside CI, tests whose packages cannot be installed are skipped.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

python3 -c 'import ensurepip' 2> /dev/null || apt_install python3-venv
missing=()
for pair in curl:curl fio:fio git:git ip:iproute2 javac:default-jdk-headless kcat:kcat mkfs.ext4:e2fsprogs mvn:maven \
  chromium:chromium ffmpeg:ffmpeg logrotate:logrotate pg_createcluster:postgresql strace:strace \
  nft:nftables node:nodejs npm:npm openssl:openssl pgrep:procps pkg-config:pkg-config promtool:prometheus \
  shellcheck:shellcheck bwrap:bubblewrap cmake:cmake jq:jq xz:xz-utils dh_installsystemd:debhelper rsync:rsync; do
  has "${pair%:*}" || missing+=("${pair#*:}")
done
[ -e /usr/include/zlib.h ] || missing+=(zlib1g-dev)
if ! apt_install "${missing[@]}"; then
  [ -z "${CI:-}" ] || exit 1
  echo "Tests that need them are skipped." >&2
elif [[ " ${missing[*]} " == *" prometheus "* && -d /run/systemd/system ]]; then
  # The tests need only its binaries. The service would take the port that docker/compose.yml publishes.
  if [ "$(id -u)" = 0 ]; then systemctl disable --now prometheus; else sudo systemctl disable --now prometheus; fi
fi

# The Makefile puts this directory first on PATH.
bin=$cache/tools/bin
lock install
mkdir -p "$bin"
if nextest=$(conda_package cargo-nextest); then
  ln -sf "$nextest/bin/cargo-nextest" "$bin"
elif ! has cargo-nextest; then
  cargo install --locked --root "$cache/tools" "$(awk '$1 == "cargo-nextest" { print $1 "@" $2 }' tools/conda.lock)"
fi
if actionlint=$(conda_package actionlint); then
  ln -sf "$actionlint/bin/actionlint" "$bin"
fi
# Debian 12's Go is too old for franz-go.
if ! printf '%s\n' go1.26 "$(go env GOVERSION 2> /dev/null)" | sort -V -C; then
  if go=$(conda_package go); then
    # With cgo, this build calls conda's C compiler, which is not installed.
    rm -f "$bin/go"
    printf '#!/usr/bin/env bash\nCGO_ENABLED=0 exec %q "$@"\n' "$go/go/bin/go" > "$bin/go"
    chmod +x "$bin/go"
  else
    echo "The Go clients need Go 1.26." >&2
  fi
fi
linters=$(python_env ruff==0.14.4 mypy==1.18.2 "$RATTLER")
ln -sf "$linters"/bin/{ruff,mypy} "$bin"
for component in clippy:clippy fmt:rustfmt; do
  cargo "${component%:*}" --version > /dev/null 2>&1 || rustup component add "${component#*:}" ||
    die "the tests need ${component#*:}; install it for your Rust toolchain"
done
