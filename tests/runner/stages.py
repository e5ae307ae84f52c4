"""The stages of the two tiers, in the order in which they run."""

import os
import subprocess
import tomllib
from collections.abc import Callable
from functools import partial
from pathlib import Path

import suites
from commands import check, failure, nextest, rows
from lint import lint
from results import Result

Stage = Callable[[], list[Result]]
MAKE = ["make", "--no-print-directory"]
UPGRADE = "test(/^upgrade::/)"
FIRST_RELEASE = "4b90ad7"
KUBERNETES = "test(/^kubernetes::/)"
# The full tier's end-to-end tests by module. The part `rust-other` runs the rest.
RUST_PARTS = {
    "applications": "test(/^applications::/)",
    "aws": "test(/^aws::/)",
    "faults": "test(/^(chaos|damage)::/)",
    "links": "test(/^link(_kafka)?::/)",
    "manager": "test(/^(analytics|manager|terraform)::/)",
}


def end_to_end(tests: str) -> Stage:
    return lambda: nextest("--workspace", "--ignore-default-filter", "-E", f"(binary(e2e) - default()) & ({tests})")


def upgrade_from(release: str) -> list[Result]:
    command = ["env", f"PREVIOUS={release}", "bash", "tests/previous.sh"]
    previous = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if previous.returncode:
        return [failure(f"build of release {release}", previous.returncode)]
    os.environ["MILLRACE_PREVIOUS_BROKER"] = previous.stdout.strip()
    if not release.startswith(FIRST_RELEASE):
        return nextest("--workspace", "--ignore-default-filter", "-E", UPGRADE)

    results = nextest("--workspace", "--ignore-default-filter", "-E", f"{UPGRADE} - test(/::(positions|share)_/)")
    return [
        *results,
        Result("own", "upgrade::full::positions_*", "skip", "0.1.0 has no AWS APIs"),
        Result("own", "upgrade::full::share_*", "skip", "0.1.0 has no share groups"),
    ]


def simulation() -> list[Result]:
    """Unoptimized, these seeds take ten times as long."""
    os.environ.setdefault("SIM_SEEDS", "4000")
    os.environ.setdefault("SIM_MIXED_SEEDS", "10000")
    os.environ.setdefault("SIM_MIRRORED_SEEDS", "200")
    os.environ.setdefault("SIM_TIERED_SEEDS", "3000")
    os.environ.setdefault("SIM_LINK_SEEDS", "1000")
    tests = "test(/^seeds::seeds/) | test(/seeds::(mixed|tiered|link)_seeds/) | not default()"
    return nextest("--release", "-p", "millrace-sim", "--ignore-default-filter", "-E", tests)


def docker(*parts: str) -> Stage:
    return lambda: rows("docker", ["bash", "tests/docker/run.sh", *parts])


def install(source: str, *variables: str) -> list[Result]:
    return rows(f"install {source}", ["env", *variables, "bash", "tests/install.sh", source])


def cargo_install() -> list[Result]:
    """Links the cached RocksDB unless ROCKSDB=source, because compiling it takes longer than a part may."""
    if os.environ.get("ROCKSDB") or os.environ.get("ROCKSDB_LIB_DIR"):
        return install("cargo")
    cached = tomllib.loads(Path(".cargo/rocksdb.toml").read_text())["env"]
    return install("cargo", *(f"{name}={value}" for name, value in cached.items()))


QUICK: dict[str, Stage] = {
    "lint": lint,
    "build": lambda: check("build", [*MAKE, "test-binaries"]),
    "rust": lambda: nextest("--workspace", "-E", "not package(millrace-tidy)"),
    "matrix": suites.run_matrix,
    "suites": lambda: suites.run_suites(suites.QUICK),
    "tooling": lambda: rows("tooling", ["python3", "tests/runner/test_tooling.py"]),
    "docker": docker("smoke", "chart"),
    "release": lambda: rows("release", ["bash", "tests/release.sh"]),
}

FULL: dict[str, Stage] = {
    "build": lambda: check("build", [*MAKE, "binaries", "test-binaries"]),
    # Before `rust-manager`, which would otherwise have to build a previous release.
    **{f"upgrade-{release}": partial(upgrade_from, release) for release in os.environ.get("PREVIOUS", "").split()},
    **{f"rust-{name}": end_to_end(tests) for name, tests in RUST_PARTS.items()},
    "rust-other": end_to_end(f"not ({' | '.join([UPGRADE, KUBERNETES, *RUST_PARTS.values()])})"),
    "rust-api": lambda: check("rust-api", ["python3", "tests/rust_api"]),
    "kubernetes": end_to_end(KUBERNETES),
    "simulation": simulation,
    "suites": lambda: suites.run_suites(suites.FULL),
    "docker": docker("image", "others", "testcontainers", "cluster", "walk"),
    "package": docker("package"),
    "install-archive": lambda: install("archive"),
    "install-deb": lambda: install("deb"),
    "install-cargo": cargo_install,
    "newcomer": docker("newcomer"),
    "fuzz": lambda: check("fuzz", [*MAKE, "fuzz"]),
}

# These use nothing that the stage `build` compiles.
STANDALONE = {"lint", "tooling", "rust-api", "simulation", "install-cargo", "newcomer", "fuzz"}
# A failure in one of these ends the run.
GATES = {"lint", "build"}
# Each of these uses at most one core, so neighbours among them run at the same time.
CONCURRENT = {"tooling", "docker", "release"}
