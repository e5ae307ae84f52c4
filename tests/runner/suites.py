"""Runs the client suites and the conformance run, and assigns each run to a tier."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor

from commands import check, missing, rows, run
from results import Result, failed

PROGRAM = "target/debug/suites"
CONCURRENT_RUNS = 3
JAVA = ("javac", "mvn")
PREREQUISITES = {
    "conformance": JAVA,
    "kafka_go": ("go",),
    "kafkajs": ("node", "npm"),
    "kcat": ("kcat",),
    "kgo": ("go",),
    "python": (),
    "rdkafka": (),
    "readme": (*JAVA, "kcat", "openssl"),
    "rskafka": ("cmake",),
    "secured": (*JAVA, "go", "kcat", "node", "npm", "openssl"),
    "tools": JAVA,
}
# These load AWS libraries, which must not reach anything but loopback.
AWS_CLIENTS = ("readme", "secured")
# The conformance run takes 8 s without a response for silence, so no other suite may starve its brokers. The parallel
# tests of kgo would starve the other suites.
ALONE = ("conformance", "kgo")
ON_CLUSTER = ("tools", "python", "rskafka", "kafkajs", "kafka_go", "kcat")
# Longest first. Several of rdkafka's tests assume a single broker.
QUICK = ["kgo --cluster", "conformance", "readme", "secured", "rdkafka", *(f"{name} --cluster" for name in ON_CLUSTER)]
FULL = ["kgo --cluster --chaos", "kgo", "rdkafka --cluster", *ON_CLUSTER]


def network_namespace() -> list[str]:
    """A command prefix that gives a suite its own loopback and no other network. Empty if the kernel refuses."""
    prefix = ["unshare", "-n" if os.geteuid() == 0 else "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    return prefix if run([*prefix, "true"], lambda _: None) == 0 else []


def category(name: str) -> str:
    return "generated" if name == "conformance" else "own"


def run_matrix() -> list[Result]:
    """The client matrix installs its clients and enters a network namespace by itself."""
    absent = [program for program in (*JAVA, "go", "node", "npm") if not shutil.which(program)]
    if not network_namespace():
        absent.append("a network namespace")
    if absent:
        return missing("own", "matrix", ", ".join(absent))
    return rows("matrix", ["bash", "tests/matrix/run.sh"])


def run_suites(runs: list[str]) -> list[Result]:
    """Builds each suite with network access, then runs it without. SUITES in the environment selects suites."""
    selected = os.environ.get("SUITES", "").split() or list(PREREQUISITES)
    results = [Result("check", name, "fail", "is not a suite") for name in selected if name not in PREREQUISITES]
    if not any(entry.split()[0] in selected for entry in runs):
        return [*results, Result("check", "SUITES", "fail", "selects no suite of this tier")]
    namespace = network_namespace()
    ready = []
    for name, *flags in (entry.split() for entry in runs):
        if name not in selected:
            continue
        absent = [program for program in PREREQUISITES[name] if not shutil.which(program)]
        if name in AWS_CLIENTS and not namespace:
            absent.append("a network namespace")
        if absent:
            results += missing(category(name), f"suite {name}", ", ".join(absent))
        elif failed(built := check(f"build of suite {name}", [PROGRAM, "--build", name])):
            results += built
        else:
            ready.append([name, *flags])

    def run_suite(arguments: list[str]) -> list[Result]:
        return rows(" ".join(arguments), [*namespace, PROGRAM, "--rows", *arguments], category(arguments[0]))

    for arguments in [arguments for arguments in ready if arguments[0] in ALONE]:
        ready.remove(arguments)
        results += run_suite(arguments)
    # Not a `with` block: on an interrupt it would wait for the running suites.
    pool = ThreadPoolExecutor(CONCURRENT_RUNS)
    return results + [result for suite in pool.map(run_suite, ready) for result in suite]
