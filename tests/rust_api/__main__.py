"""Checks that the public Rust items of release 0.3.0 still work, by comparing rustdoc JSON.

cargo-semver-checks does not fit: it treats hidden items as removed and does not follow re-exports between crates.
"""

import argparse
import fcntl
import gc
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "runner")]

from commands import CARGO
from lint import CARGO_DOC

from rust_api.compare import Comparison
from rust_api.model import Api

RELEASE = "2e4504e9"
ROOT = Path(__file__).resolve().parents[2]
RUSTDOCFLAGS = "-Zunstable-options --output-format json --document-hidden-items --cap-lints allow"


def document(tree: Path, *options: str) -> Path:
    """Returns a folder that holds only the JSON of this run."""
    target = tree / "target"
    output = target / "doc"
    # The HTML goes too: while it exists, Cargo may consider a crate documented and skip it.
    if output.exists():
        shutil.rmtree(output)

    # Build scripts watch RUSTC_BOOTSTRAP, so setting it for Cargo would rebuild the dependencies.
    target.mkdir(exist_ok=True)
    wrapper = target / "rustdoc-unstable"
    wrapper.write_text('#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n')
    wrapper.chmod(0o755)

    env = os.environ | {"RUSTDOC": str(wrapper), "RUSTDOCFLAGS": RUSTDOCFLAGS}
    subprocess.run([*CARGO, *CARGO_DOC, "--lib", f"--target-dir={target}", *options], cwd=tree, env=env, check=True)
    return output


def rocksdb_version(tree: Path) -> list[str]:
    packages = tomllib.loads((tree / "Cargo.lock").read_text())["package"]
    return [package["version"] for package in packages if package["name"] == "librocksdb-sys"]


def document_release(tree: Path) -> Path:
    """Uses its own target directory: in a shared one, Cargo would take one tree's crates for the other's."""
    archive = subprocess.run(["git", "archive", RELEASE], cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        sys.exit(f"error: {RELEASE} is not in this clone; a shallow clone needs 'git fetch --unshallow'")
    subprocess.run(["tar", "-x", "-m", "-C", tree], input=archive.stdout, check=True)

    rocksdb = ROOT / ".cargo/rocksdb.toml"
    if rocksdb.exists() and rocksdb_version(ROOT) == rocksdb_version(tree):
        return document(tree, f"--config={rocksdb}")
    return document(tree)


def cached_release() -> Path:
    cache = Path(os.environ.get("MILLRACE_CACHE") or Path.home() / ".cache/millrace").resolve()
    version = subprocess.check_output(["rustc", "--version"], cwd=ROOT, text=True).split()[1]
    folder = cache / f"rust-api-{RELEASE}-{version}"

    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "rust-api.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            with tempfile.TemporaryDirectory(prefix="rust-api-build-", dir=cache) as tree:
                document_release(Path(tree)).rename(folder)
    return folder


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folders", nargs="*", type=Path, metavar="JSON_DIR", help="old and new; default: generate both")
    parser.add_argument("--verbose", action="store_true", help="list the added fields and variants")
    arguments = parser.parse_args()
    if len(arguments.folders) not in (0, 2):
        parser.error("expected two folders or none")

    # The cycle collector would scan the millions of JSON objects repeatedly, and free none.
    gc.disable()
    try:
        old, new = map(Api, arguments.folders or [cached_release(), document(ROOT)])
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        parser.exit(2, f"error: {error}\n")

    result = Comparison(old, new)
    for name, problem in sorted(result.broken.items()):
        print(f"{name}: {problem}")
    if arguments.verbose:
        for name in sorted(result.added):
            print(f"{name}: added")
    print(f"{len(result.paths)} items, {len(result.broken)} broken, {len(result.added)} fields and variants added")
    return int(bool(result.broken))


if __name__ == "__main__":
    sys.exit(main())
