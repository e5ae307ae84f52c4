#!/usr/bin/env python3
"""Writes jars.lock beside a POM, with the SHA-256, size and path of each runtime dependency: lock-jars.py POM."""

import hashlib
import subprocess
import sys
import tempfile
from pathlib import Path

# Maven substitutes this for the root of its local repository.
ROOT = "REPOSITORY"


def class_path(pom: Path, *options: str) -> list[str]:
    with tempfile.NamedTemporaryFile("r") as output:
        goal = ["dependency:build-classpath", "-DincludeScope=runtime", f"-Dmdep.outputFile={output.name}"]
        subprocess.run(["mvn", "-B", "-q", "--strict-checksums", "-f", str(pom), *goal, *options], check=True)
        return Path(output.name).read_text().strip().split(":")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    pom = Path(sys.argv[1])
    lines = ["# Generated from pom.xml by tools/lock-jars.py."]
    for file, path in zip(class_path(pom), class_path(pom, f"-Dmdep.localRepoProperty={ROOT}"), strict=True):
        jar = Path(file).read_bytes()
        lines.append(f"{hashlib.sha256(jar).hexdigest()} {len(jar)} {path.removeprefix(f'{ROOT}/')}")
    pom.with_name("jars.lock").write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
