"""Runs a test tier for the Makefile: runner quick|full [STAGE…]. Prints the time of each stage, and the counts."""

import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import stages
from commands import stop_all
from history import History
from results import Result, failed, summary
from timing import Usage, slowest, stage_table

TIERS = {"quick": (stages.QUICK, "target/debug"), "full": (stages.FULL, "target/release")}


def select(tier: dict[str, stages.Stage], names: list[str]) -> list[str]:
    """A name also selects the parts whose names continue it with a hyphen: `rust` includes `rust-aws`."""
    wanted: set[str] = set()
    for name in names or list(tier):
        parts = {part for part in tier if part == name or part.startswith(f"{name}-")}
        if not parts:
            sys.exit(f"error: unknown part {name}; PARTS takes: {' '.join(tier)}")
        wanted |= parts

    if wanted - stages.STANDALONE:
        wanted.add("build")
    return [name for name in tier if name in wanted]


def steps(names: list[str]) -> list[list[str]]:
    """Groups the stages that run at the same time."""
    groups: list[list[str]] = []
    for name in names:
        if groups and {name, *groups[-1]} <= stages.CONCURRENT:
            groups[-1].append(name)
        else:
            groups.append([name])
    return groups


def run_step(tier: dict[str, stages.Stage], names: list[str], history: History | None) -> list[Result]:
    # Not a `with` block: on an interrupt it would wait for the running stages.
    pool = ThreadPoolExecutor(len(names))
    others = [pool.submit(tier[name]) for name in names[1:]]
    # An interrupt reaches only this thread, and must keep a stage from starting its next command.
    outcomes = [tier[names[0]](), *(other.result() for other in others)]

    results: list[Result] = []
    for name, found in zip(names, outcomes, strict=True):
        results += found
        if history:
            history.record(name, found)
    return results


def run_stages(tier: dict[str, stages.Stage], names: list[str], history: History | None) -> list[Result]:
    results: list[Result] = []
    started = os.environ.get("TEST_STARTED")
    used = {"prerequisites": Usage(time.time() - float(started))} if started else {}
    for step in steps(names):
        name = "+".join(step)
        print(f"== {name}", flush=True)
        start = Usage.now()
        found = run_step(tier, step, history)
        used[name] = Usage.now().since(start)
        results += found
        if name in stages.GATES and failed(found):
            print(f"{name} failed, so no later stage ran")
            break
    print(f"\n{slowest(results)}\n\n{stage_table(used)}")
    return results


def resume(names: list[str], history: History) -> tuple[list[str], list[Result]]:
    """The parts that still have to run, and the recorded results of the others."""
    remaining = []
    recorded = []
    for name in names:
        # The binaries may have been rebuilt from another commit since.
        if name != "build" and (results := history.passed(name)):
            print(f"== {name}: passed earlier on this commit")
            recorded += results
        else:
            remaining.append(name)
    return remaining, recorded


def main() -> int:
    tier, binaries = TIERS[sys.argv[1]]
    names = select(tier, sys.argv[2:])
    history = History.open(Path.cwd()) if tier is stages.FULL else None
    results: list[Result] = []
    if history and not sys.argv[2:]:
        names, results = resume(names, history)

    os.environ["MILLRACE_BIN"] = str(Path(binaries).resolve())
    os.environ.pop("MILLRACE_ALLOW_SKIPS", None)
    if not os.environ.get("CI"):
        os.environ["MILLRACE_ALLOW_SKIPS"] = "1"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        results += run_stages(tier, names, history)
    except KeyboardInterrupt:
        stop_all()
        return 128 + signal.SIGINT
    finally:
        subprocess.run(["bash", "tests/sweep.sh"], check=False)
    print(f"\n{summary(results)}")
    return int(failed(results))


if __name__ == "__main__":
    sys.exit(main())
