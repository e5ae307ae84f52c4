"""Runs a build of the programs, and says how long it will take: build_time.py quick|full CARGO_COMMAND…

Cargo reports the fresh crates in its first seconds. The others cost their share of a cold build, scaled by the time
that this machine needs for a small sample.
"""

from __future__ import annotations

import json
import math
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
from dataclasses import dataclass
from pathlib import Path

CARGO = os.environ.get("CARGO", "cargo").split()
PROGRAMS = ["-p", "millrace-broker", "-p", "millrace-cli"]
# A build that ends sooner announces nothing.
DELAY_SECONDS = 10.0
SAMPLE = """
use std::collections::{BTreeMap, HashMap};
pub fn sample(words: Vec<String>) -> String {
    let lengths: HashMap<String, usize> = words.into_iter().map(|word| (word.clone(), word.len())).collect();
    format!("{:?}", lengths.into_iter().collect::<BTreeMap<_, _>>())
}
"""


@dataclass(frozen=True)
class Cost:
    """The CPU time of a cold build, as a multiple of the sample's."""

    dependencies: float
    workspace: float


# The sums of `cargo build --timings`, divided by `sample_seconds()` of the same machine.
COSTS = {"quick": Cost(dependencies=1100, workspace=1150), "full": Cost(dependencies=1600, workspace=2250)}


@dataclass(frozen=True)
class Package:
    # The folder of a crate of the workspace, or NAME-VERSION.
    key: str
    # `None` for a dependency.
    source_bytes: int | None


def packages() -> set[Package]:
    options = ["--edges=normal,build", "--prefix=none", "--color=never"]
    tree = subprocess.check_output([*CARGO, "tree", *PROGRAMS, *options], text=True)
    found = set()
    for name, version, rest in set(re.findall(r"^(\S+) v(\S+)(.*)", tree, re.MULTILINE)):
        folder = re.search(r"\((/.*?)\)( \(\*\))?$", rest)
        if folder:
            found.add(Package(folder[1], sum(path.stat().st_size for path in Path(folder[1], "src").rglob("*.rs"))))
        else:
            found.add(Package(f"{name}-{version}", None))
    return found


def sample_seconds() -> float:
    """CPU time, so the build that runs beside it does not count."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "sample.rs").write_text(SAMPLE)
        command = ["rustc", "-O", "-Ccodegen-units=1", "--edition=2021", "--crate-type=lib", "--out-dir", directory]
        compiler = subprocess.Popen([*command, f"{directory}/sample.rs"])
        _, _, usage = os.wait4(compiler.pid, 0)
        compiler.wait()
    return usage.ru_utime + usage.ru_stime


def remaining_samples(cost: Cost, everything: set[Package], built: set[str], cores: int) -> float:
    """The time that the other packages take, as a multiple of the sample's."""
    dependencies = sum(package.source_bytes is None for package in everything)
    own_bytes = sum(package.source_bytes or 0 for package in everything)

    work = [0.0]
    for package in everything:
        if package.key in built:
            continue
        if package.source_bytes is None:
            work.append(cost.dependencies / dependencies)
        else:
            work.append(cost.workspace * package.source_bytes / own_bytes)

    # A crate compiles on one core.
    return max(sum(work) / cores, *work)


def announce(cost: Cost, built: set[str]) -> None:
    cores = len(os.sched_getaffinity(0))
    samples = remaining_samples(cost, packages(), built, cores)
    seconds = samples * sample_seconds() if samples else 0
    if seconds >= 60:
        where = "1 core" if cores == 1 else f"{cores} cores"
        print(f"This build takes about {math.ceil(seconds / 60)} more minutes on this machine's {where}.", flush=True)


def finished_library(line: str) -> set[str]:
    """The possible keys of the package whose library this message of Cargo reports."""
    message = json.loads(line) if line.startswith("{") else {}
    if message.get("reason") != "compiler-artifact" or {"bin", "custom-build"} & set(message["target"]["kind"]):
        return set()

    folder = Path(message["manifest_path"]).parent
    return {str(folder), folder.name}


def main() -> int:
    kind, *command = sys.argv[1:]
    built: set[str] = set()
    timer = threading.Timer(DELAY_SECONDS, announce, [COSTS[kind], built])
    timer.daemon = True

    options = ["--message-format=json-render-diagnostics"]
    with subprocess.Popen([*command, *options], stdout=subprocess.PIPE, text=True) as build:
        signal.signal(signal.SIGTERM, lambda *_: build.terminate())
        for number, line in enumerate(build.stdout or ()):
            # Before its first message, Cargo may be downloading or waiting for another build.
            if number == 0:
                timer.start()
            built.update(finished_library(line))

    if build.returncode < 0:
        print(f"error: Cargo was ended by {signal.Signals(-build.returncode).name}", file=sys.stderr)
        return 128 - build.returncode
    return build.returncode


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
