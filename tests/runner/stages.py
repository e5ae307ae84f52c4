"""The stages of the two tiers, in the order in which they run."""

import os
import shutil
import subprocess
import tomllib
from collections.abc import Callable
from functools import partial
from pathlib import Path

import suites
from commands import CARGO, check, failure, missing, nextest, rows, run
from results import Result, failed

Stage = Callable[[], list[Result]]
MAKE = ["make", "--no-print-directory"]
APPLICATIONS = Path("tests/tests/applications")
CONNECT_WORKER = Path("admin-cli/manager/connect")
FLINK_RUNNER = Path("admin-cli/manager/flink")
KCL_PROCESSOR = Path("tests/tests/aws/sdks/processor")
FAST_START = "-XX:TieredStopAtLevel=1"
UPGRADE = "test(/^upgrade::/)"
KUBERNETES = "test(/^kubernetes::/)"
# The full tier's end-to-end tests by module. The part `rust-other` runs the rest.
RUST_PARTS = {
    "applications": "test(/^applications::/)",
    "aws": "test(/^aws::/)",
    "faults": "test(/^(chaos|damage)::/)",
    "links": "test(/^link(_kafka)?::/)",
    "manager": "test(/^(analytics|manager|terraform)::/)",
}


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


def javac(directory: Path, pom: str, lints: str = "all", shared: Path | None = None) -> list[Result]:
    """Compiles the Java programs in a directory, and those in `shared`, with warnings as errors."""
    output = Path("target/javac", directory).absolute()
    jars = ["mvn", "-q", "-f", pom, "dependency:build-classpath", f"-Dmdep.outputFile={output}/classpath"]
    if not shutil.which("mvn"):
        return missing("check", f"javac {directory}", "mvn")
    if status := run(["env", f"JDK_JAVA_OPTIONS={FAST_START}", "bash", "tests/retry.sh", *jars]):
        return [failure(f"jars of {directory}", status)]
    sources = sorted(str(path) for it in (directory, shared) if it for path in it.glob("*.java"))
    # `path` and `classfile` warn about the contents of the jars.
    flags = [
        f"-Xlint:{lints},-path,-classfile",
        "-Werror",
        "-proc:none",
        "-cp",
        f"@{output}/classpath",
        "-d",
        str(output),
    ]
    return check(f"javac {directory}", ["javac", f"-J{FAST_START}", *flags, *sources])


def kafka_messages() -> list[Result]:
    """Compares the generated code with the definitions in Kafka's jars."""
    if not shutil.which("mvn"):
        return missing("check", "Kafka messages", "mvn")

    libs = Path("target/kafka-libs").absolute()
    shutil.rmtree(libs, ignore_errors=True)
    goal = ["dependency:copy-dependencies", "-DincludeGroupIds=org.apache.kafka", f"-DoutputDirectory={libs}"]
    jars = ["mvn", "-q", "-f", "tests/conformance/pom.xml", *goal]
    if status := run(["env", f"JDK_JAVA_OPTIONS={FAST_START}", "bash", "tests/retry.sh", *jars]):
        return [failure("Kafka's jars", status)]
    return check("Kafka messages", ["python3", "tools/messages.py", "--check", str(libs)])


def eslint() -> list[Result]:
    if not shutil.which("npm"):
        return missing("check", "eslint", "npm")
    return check("eslint", ["bash", "tests/eslint/run.sh"])


def lint() -> list[Result]:
    python = scripts(".py")
    sources = [path for path in python if not Path(path).name.startswith("test_")]
    results = [
        *check("rustfmt", [*CARGO, "fmt", "--all", "--check"]),
        *check("shellcheck", ["shellcheck", "-x", ".ci/run", *image_scripts(), *scripts(".sh")]),
        *check("actionlint", ["actionlint", *map(str, Path(".github/workflows").iterdir())]),
        *check("ruff", ["ruff", "check", "-q", *python]),
        *check("ruff format", ["ruff", "format", "-q", "--diff", *python]),
        *check("mypy", ["mypy", "--strict", "--cache-dir", "target/mypy", *sources]),
        *eslint(),
        *kafka_messages(),
        *check("AWS models", ["python3", "tools/aws_models.py", "--check"]),
        *go_vet("tests/suites/secured/franz"),
        *go_vet("tests/tests/schema_registry/go"),
        # `Mutations.java` predates the linters and calls a deprecated method.
        *javac(Path("tests/conformance/src/conformance"), "tests/conformance/pom.xml", "all,-deprecation"),
        *javac(Path("tests/tests/share_groups"), "tests/conformance/pom.xml"),
        *javac(APPLICATIONS / "streams", "tests/conformance/pom.xml"),
        *javac(Path("tests/src/chaos"), "tests/conformance/pom.xml"),
        *javac(APPLICATIONS / "flink", f"{APPLICATIONS}/flink/pom.xml"),
        *javac(CONNECT_WORKER / "src", f"{CONNECT_WORKER}/pom.xml"),
        *javac(FLINK_RUNNER / "1.20/src", f"{FLINK_RUNNER}/1.20/pom.xml", shared=FLINK_RUNNER / "src"),
        *javac(FLINK_RUNNER / "2.2/src", f"{FLINK_RUNNER}/2.2/pom.xml", shared=FLINK_RUNNER / "src"),
        *javac(FLINK_RUNNER / "s3/2.2", f"{FLINK_RUNNER}/s3/pom.xml", shared=FLINK_RUNNER / "s3/src"),
        *javac(Path("tests/tests/analytics"), f"{FLINK_RUNNER}/2.2/pom.xml"),
        *javac(Path("tests/tests/aws/sdks/java"), "tests/tests/aws/sdks/java/pom.xml", shared=KCL_PROCESSOR),
        *javac(Path("tests/tests/aws/sdks/kcl1"), "tests/tests/aws/sdks/kcl1/pom.xml"),
        *javac(Path("tests/tests/aws/sdks/kcl2"), "tests/tests/aws/sdks/kcl2/pom.xml", shared=KCL_PROCESSOR),
        *javac(Path("tests/tests/analytics/kinesis"), "tests/tests/analytics/kinesis/pom.xml", "all,-deprecation"),
        *javac(Path("tests/tests/aws/sdks/old_kpl"), "tests/tests/aws/sdks/old_kpl/pom.xml"),
        *javac(Path("tests/tests/schema_registry/java"), "tests/tests/schema_registry/java/pom.xml"),
        *javac(Path("tests/tests/aws/video/java"), "tests/tests/aws/video/java/pom.xml"),
        *nextest("-p", "millrace-tidy"),
        *rows("cargo-deny", ["bash", "tests/dependencies.sh"], "check"),
    ]
    if failed(results):
        return results
    results += check("clippy", [*CARGO, "clippy", "--workspace", "--all-targets", "--", "-D", "warnings"])
    return results


def build() -> list[Result]:
    results = check("build", [*MAKE, "test-binaries"])
    return results if failed(results) else check("build", ["bash", "tools/target-cache.sh", "save", "debug"])


def end_to_end(tests: str) -> Stage:
    return lambda: nextest("--workspace", "--ignore-default-filter", "-E", f"(binary(e2e) - default()) & ({tests})")


def upgrade_from(release: str) -> list[Result]:
    command = ["env", f"PREVIOUS={release}", "bash", "tests/previous.sh"]
    previous = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if previous.returncode:
        return [failure(f"build of release {release}", previous.returncode)]
    os.environ["MILLRACE_PREVIOUS_BROKER"] = previous.stdout.strip()
    return nextest("--workspace", "--ignore-default-filter", "-E", UPGRADE)


def simulation() -> list[Result]:
    """Unoptimized, these seeds take ten times as long."""
    os.environ.setdefault("SIM_SEEDS", "4000")
    os.environ.setdefault("SIM_MIXED_SEEDS", "10000")
    os.environ.setdefault("SIM_MIRRORED_SEEDS", "200")
    os.environ.setdefault("SIM_TIERED_SEEDS", "3000")
    os.environ.setdefault("SIM_LINK_SEEDS", "1000")
    tests = "test(=seeds::seeds) | test(/seeds::(mixed|tiered|link)_seeds/) | not default()"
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
    "tooling": lambda: rows("tooling", ["python3", "tests/runner/test_tooling.py"]),
    "build": build,
    "rust": lambda: nextest("--workspace", "-E", "not package(millrace-tidy)"),
    "suites": lambda: suites.run_suites(suites.QUICK),
    "docker": docker("smoke", "chart"),
}

FULL: dict[str, Stage] = {
    "build": lambda: check("build", [*MAKE, "binaries", "test-binaries"]),
    # Before `rust-manager`, which would otherwise have to build a previous release.
    **{f"upgrade-{release}": partial(upgrade_from, release) for release in os.environ.get("PREVIOUS", "").split()},
    **{f"rust-{name}": end_to_end(tests) for name, tests in RUST_PARTS.items()},
    "rust-other": end_to_end(f"not ({' | '.join([UPGRADE, KUBERNETES, *RUST_PARTS.values()])})"),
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
STANDALONE = {"lint", "tooling", "simulation", "install-cargo", "newcomer", "fuzz"}
# A failure in one of these ends the run.
GATES = {"lint", "build"}
