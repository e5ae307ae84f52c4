"""The stage `lint`: the linters of all languages, the fuzz targets and the doc comments."""

import os
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import java
from commands import CARGO, check, failure, missing, nextest, rows, run
from results import Result, failed

Check = Callable[[], list[Result]]
# `--cfg` reaches only the crates of the workspace, so the dependencies are checked once.
CLIPPY = ["clippy", "--workspace", "--all-targets", "--features", "millrace-fuzz/targets"]
CLIPPY_FLAGS = ["--", "-D", "warnings", "--cfg", "fuzzing"]
TEST_PACKAGES = ("millrace-fuzz", "millrace-sim", "millrace-tests", "millrace-tidy")
# tests/rust_api runs the same command, and so reuses the checked dependencies.
CARGO_DOC = [
    "doc",
    "--workspace",
    *(f"--exclude={name}" for name in TEST_PACKAGES),
    "--no-deps",
    "--keep-going",
    "--config=profile.dev.debug-assertions=false",
]


def scripts(suffix: str) -> list[str]:
    exempt = Path("tests/lint.exceptions").read_text().splitlines()
    found = (path for top in ("docker", "tests", "tools") for path in Path(top).rglob(f"*{suffix}"))
    return sorted(str(path) for path in found if str(path) not in exempt and "target" not in path.parts)


def image_scripts() -> list[str]:
    """The commands of the container image, which have no extension."""
    return sorted(str(path) for name in ("bin", "confluent") for path in Path("docker/image", name).iterdir())


def go_vet(module: str) -> list[Result]:
    if not shutil.which("go"):
        return missing("check", f"go vet {module}", "go")
    if status := run(["bash", "tests/retry.sh", "go", "-C", module, "mod", "download"]):
        return [failure(f"modules of {module}", status)]
    return check(f"go vet {module}", ["go", "-C", module, "vet", "."])


def eslint() -> list[Result]:
    if not shutil.which("npm"):
        return missing("check", "eslint", "npm")
    return check("eslint", ["bash", "tests/eslint/run.sh"])


def rustdoc() -> list[Result]:
    """Also checks the libraries as a release compiles them: without debug assertions and the features of the tests."""
    return check("rustdoc", ["env", "RUSTDOCFLAGS=-D warnings", *CARGO, *CARGO_DOC, "--document-private-items"])


def quick_checks() -> list[Check]:
    python = scripts(".py")
    sources = [path for path in python if not Path(path).name.startswith("test_")]
    return [
        partial(check, "rustfmt", [*CARGO, "fmt", "--all", "--check"]),
        partial(check, "shellcheck", ["shellcheck", "-x", ".ci/run", *image_scripts(), *scripts(".sh")]),
        partial(check, "actionlint", ["actionlint", *map(str, Path(".github/workflows").iterdir())]),
        partial(check, "ruff", ["ruff", "check", "-q", *python]),
        partial(check, "ruff format", ["ruff", "format", "-q", "--diff", *python]),
        partial(check, "mypy", ["mypy", "--strict", "--cache-dir", "target/mypy", *sources]),
        eslint,
        java.kafka_messages,
        partial(check, "AWS models", ["python3", "tools/aws_models.py", "--check"]),
        partial(go_vet, "tests/matrix/drivers/go"),
        partial(go_vet, "tests/suites/secured/franz"),
        partial(go_vet, "tests/tests/generated/verifiers"),
        partial(go_vet, "tests/tests/schema_registry/go"),
        *(partial(java.compile_strictly, program) for program in java.PROGRAMS),
        partial(nextest, "-p", "millrace-tidy"),
        partial(rows, "cargo-deny", ["bash", "tests/dependencies.sh"], "check"),
    ]


def lint() -> list[Result]:
    # Not a `with` block: on an interrupt it would wait for the running checks.
    pool = ThreadPoolExecutor(os.cpu_count())
    results = [result for found in pool.map(lambda one: one(), quick_checks()) for result in found]
    if failed(results):
        return results

    results += check("clippy", [*CARGO, *CLIPPY, *CLIPPY_FLAGS])
    results += rustdoc()
    return results + check("cache of dependencies", ["bash", "tools/target-cache.sh", "save", "debug"])
