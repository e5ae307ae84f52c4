"""Unpacks one conda-forge package without its dependencies: conda.py NAME VERSION SHA256 DIRECTORY."""

import asyncio
import sys
import tempfile
from pathlib import Path

from rattler import Client, Gateway
from rattler.package_streaming import download_and_extract

TIMEOUT_SECONDS = 600


async def unpack(name: str, version: str, sha256: bytes, directory: Path) -> None:
    directory.parent.mkdir(parents=True, exist_ok=True)
    gateway = Gateway(cache_dir=directory.parent / "index")
    found = await gateway.query(["conda-forge"], ["linux-64", "noarch"], [f"{name} =={version}"], recursive=False)
    urls = [record.url for records in found for record in records if record.sha256 == sha256]
    if not urls:
        raise LookupError("no build has the pinned checksum")
    with tempfile.TemporaryDirectory(dir=directory.parent) as scratch:
        package = Path(scratch, "package")
        actual, _ = await download_and_extract(Client(), urls[0], package)
        if actual != sha256:
            raise ValueError(f"the download has SHA-256 {actual.hex()}, expected {sha256.hex()}")
        package.rename(directory)


def main() -> None:
    name, version, sha256, directory = sys.argv[1:]
    try:
        asyncio.run(asyncio.wait_for(unpack(name, version, bytes.fromhex(sha256), Path(directory)), TIMEOUT_SECONDS))
    except Exception as error:  # noqa: BLE001 - rattler's errors share no base class
        sys.exit(f"failed to download {name} {version} from conda-forge: {error!r}")


if __name__ == "__main__":
    main()
