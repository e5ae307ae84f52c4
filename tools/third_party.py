"""Writes the licence notices and the CycloneDX SBOM of the programs: third_party.py VERSION NOTICES_DIRECTORY SBOM.

Run it from the repository root, on the machine that built them.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from urllib.parse import quote

CARGO = os.environ.get("CARGO", "cargo").split()
LICENSE_FILE = re.compile(r"((un)?licen[cs]e|copying|copyright|notice)(?!.*\.rs$)", re.IGNORECASE)


@dataclass(frozen=True)
class Vendored:
    """A native library in a crate. With a choice of licences, `license` is the one that Millrace takes."""

    name: str
    license: str
    license_files: list[str]
    version_file: str
    # Its matches in `version_file` are the parts of the version.
    version_pattern: str = r"#define \w+_(?:MAJOR|MINOR|PATCH|RELEASE) +(\d+)"


# Every crate with a `links` key needs an entry.
VENDORED = {
    # It has no native code. Its key only keeps a second version out of the program.
    "k8s-openapi": [],
    "librocksdb-sys": [
        Vendored(
            "rocksdb",
            "Apache-2.0 AND BSD-3-Clause",
            ["rocksdb/LICENSE.Apache", "rocksdb/LICENSE.leveldb"],
            "rocksdb/include/rocksdb/version.h",
        ),
        Vendored("snappy", "BSD-3-Clause", ["snappy/COPYING"], "snappy/CMakeLists.txt", r"\(Snappy VERSION ([\d.]+)"),
    ],
    "lz4-sys": [Vendored("lz4", "BSD-2-Clause", ["liblz4/lib/LICENSE"], "liblz4/lib/lz4.h")],
    # The crate's own licence files cover its code from BoringSSL.
    "ring": [],
    "tikv-jemalloc-sys": [
        Vendored("jemalloc", "BSD-2-Clause", ["jemalloc/COPYING"], "Cargo.toml", r'\nversion = "[\d.]+\+([\d.]+)')
    ],
    "zstd-sys": [Vendored("zstd", "BSD-3-Clause", ["zstd/LICENSE"], "zstd/lib/zstd.h")],
}


@dataclass(frozen=True)
class Component:
    purl_type: str
    name: str
    version: str
    # An SPDX expression.
    license: str
    texts: list[str]
    authors: list[str] = field(default_factory=list)

    def purl(self) -> str:
        return f"pkg:{self.purl_type}/{quote(self.name)}@{quote(self.version)}"

    def heading(self) -> str:
        authors = f", by {', '.join(self.authors)}" if self.authors else ""
        return f"{self.name} {self.version} ({self.license}){authors}"


def output(*command: str) -> str:
    return subprocess.check_output(command, encoding="utf-8").strip()


def read(path: Path) -> str:
    return path.read_text("utf-8", errors="replace").strip("\n")


@cache
def rust_documents() -> Path:
    directory = Path(output("rustc", "--print", "sysroot"), "share/doc/rust")
    if not (directory / "licenses").is_dir():
        sys.exit(f"error: {directory} has no licence texts; use a toolchain from rustup")
    return directory


def standard_texts(expression: str) -> list[str]:
    """The texts of an SPDX expression, for a component that ships none. Takes the first alternative of a choice."""
    chosen = expression if "(" in expression else expression.split(" OR ")[0]
    names = [word for word in re.findall(r"[\w.-]+", chosen) if word not in ("AND", "OR", "WITH")]
    texts = [read(rust_documents() / f"licenses/{name}.txt") for name in names]
    return [text.replace("<year> <copyright holders>", "the authors of the components above") for text in texts]


def crate_texts(name: str, directory: Path, expression: str) -> list[str]:
    # A vendored library's tree also has the licences of tools that are not compiled.
    paths = directory.iterdir() if VENDORED.get(name) else directory.rglob("*")
    files = sorted(path for path in paths if LICENSE_FILE.match(path.name) and path.is_file())
    texts = [read(path) for path in files]
    if any(path.parent == directory for path in files):
        return texts
    return standard_texts(expression) + texts


def vendored_library(library: Vendored, crate: Path) -> Component:
    version = ".".join(re.findall(library.version_pattern, read(crate / library.version_file)))
    if not re.fullmatch(r"\d+\.\d+\.\d+", version):
        sys.exit(f"error: failed to find the version of {library.name} in {crate / library.version_file}")
    texts = [read(crate / name) for name in library.license_files]
    return Component("generic", library.name, version, library.license, texts)


def crates() -> Iterator[Component]:
    """`cargo tree` selects the crates, because `cargo metadata` also enables the features of the tests."""
    programs = ["-p", "millrace-broker", "-p", "millrace-cli"]
    tree = output(*CARGO, "tree", "--locked", *programs, "--edges=normal,no-proc-macro", "--prefix=none")
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    metadata = output(*CARGO, "metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple")

    for package in json.loads(metadata)["packages"]:
        name = package["name"]
        if not package["source"] or (name, package["version"]) not in linked:
            continue
        if package["links"] and name not in VENDORED:
            sys.exit(f"error: {name} has a `links` key; add it to VENDORED in {__file__}")
        if not package["license"]:
            sys.exit(f"error: {name} declares no SPDX licence")

        directory = Path(package["manifest_path"]).parent
        expression = re.sub(r" */ *", " OR ", package["license"])
        authors = [author.split(" <")[0] for author in package["authors"]]
        texts = crate_texts(name, directory, expression)
        yield Component("cargo", name, package["version"], expression, texts, authors)
        for library in VENDORED.get(name, []):
            yield vendored_library(library, directory)


def uses_prebuilt_rocksdb() -> bool:
    """Only that archive has libstdc++ beside it; see rocksdb.sh."""
    directory = os.environ.get("ROCKSDB_LIB_DIR")
    config = Path(".cargo/rocksdb.toml")
    if not directory and not config.exists():
        sys.exit("error: run `make build-deps` or set ROCKSDB_LIB_DIR, so that the linked RocksDB is known")
    return Path(directory or tomllib.loads(read(config))["env"]["ROCKSDB_LIB_DIR"], "libstdc++.a").exists()


def prebuilt_libraries() -> Iterator[Component]:
    versions = dict(re.findall(r"^(\S+) (\S+)", read(Path("tools/conda.lock")), re.MULTILINE))
    zlib = Path(output("bash", "-c", ". tools/lib.sh && conda_package zlib"))
    yield Component("generic", "zlib", versions["zlib"], "Zlib", [read(zlib / "info/licenses/LICENSE")])

    gcc = "GPL-3.0-or-later WITH GCC-exception-3.1"
    yield Component("generic", "libstdc++", versions["libstdcxx-devel_linux-64"], gcc, standard_texts(gcc))


def components() -> list[Component]:
    rust = output("rustc", "-V").split()[1]
    found = [*crates(), Component("generic", "rust-std", rust, "MIT OR Apache-2.0", ["See RUST-STD-NOTICES.html."])]
    if uses_prebuilt_rocksdb():
        found += prebuilt_libraries()
    else:
        found = [component for component in found if not component.purl().startswith("pkg:generic/snappy@")]
    return sorted(found, key=Component.purl)


def notices(linked: list[Component]) -> str:
    headings: defaultdict[str, set[str]] = defaultdict(set)
    for component in linked:
        for text in component.texts:
            headings[text].add(component.heading())

    lines = ["Millrace contains the software below. Each text follows the components that it applies to."]
    for text, names in headings.items():
        lines += ["", "=" * 80, *sorted(names), "-" * 80, text]
    return "\n".join(lines) + "\n"


def sbom_entry(component: Component, kind: str) -> dict[str, object]:
    return {
        "type": kind,
        "bom-ref": component.purl(),
        "name": component.name,
        "version": component.version,
        "purl": component.purl(),
        "licenses": [{"expression": component.license}],
    }


def sbom(version: str, linked: list[Component]) -> str:
    millrace = Component("generic", "millrace", version, "Apache-2.0", [])
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": sbom_entry(millrace, "application")},
        "components": [sbom_entry(component, "library") for component in linked],
    }
    return json.dumps(document, indent=2) + "\n"


def main() -> None:
    version, directory, sbom_file = sys.argv[1:]
    linked = components()

    Path(directory).mkdir(parents=True, exist_ok=True)
    Path(directory, "THIRD-PARTY-NOTICES.txt").write_text(notices(linked), "utf-8")
    shutil.copy(rust_documents() / "COPYRIGHT-library.html", Path(directory, "RUST-STD-NOTICES.html"))
    Path(sbom_file).write_text(sbom(version, linked), "utf-8")


if __name__ == "__main__":
    main()
