"""Runs commands within the run's deadline and turns their output into results."""

import os
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from results import Result, failed, from_junit, from_row

DEADLINE = float(os.environ.get("TEST_DEADLINE") or time.time() + 6 * 3600)
TIMED_OUT = 124
JUNIT = Path("target/nextest/quick/junit.xml")
CARGO = os.environ.get("CARGO", "cargo").split()

running: set[subprocess.Popen[str]] = set()


def echo(line: str) -> None:
    print(line, end="", flush=True)


def run(command: list[str], on_line: Callable[[str], None] = echo) -> int:
    """Returns the exit status. At the deadline, `timeout` ends the command's whole process group."""
    with subprocess.Popen(
        ["timeout", "-k", "30", str(max(1, int(DEADLINE - time.time()))), *command],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    ) as process:
        running.add(process)
        for line in process.stdout or ():
            on_line(line)
    running.discard(process)
    return process.returncode


def stop_all() -> None:
    for process in list(running):
        process.terminate()
        process.wait()


def missing(category: str, name: str, prerequisite: str) -> list[Result]:
    """A missing prerequisite is a skip, except in CI."""
    return [Result(category, name, "fail" if os.environ.get("CI") else "skip", f"needs {prerequisite}")]


def failure(name: str, status: int) -> Result:
    reasons = {0: "reported no results", TIMED_OUT: "reached the deadline"}
    return Result("check", name, "fail", reasons.get(status, f"exit status {status}"))


def check(name: str, command: list[str]) -> list[Result]:
    """One result, decided by the exit status."""
    if not shutil.which(command[0]):
        return missing("check", name, command[0])
    start = time.monotonic()
    status = run(command)
    return [failure(name, status) if status else Result("check", name, "pass", seconds=time.monotonic() - start)]


def verified(name: str, status: int, results: list[Result]) -> list[Result]:
    """Adds a failure if the command reported nothing, or failed without reporting a failure."""
    return results if failed(results) or (results and status == 0) else [*results, failure(name, status)]


def rows(name: str, command: list[str], category: str = "own") -> list[Result]:
    """Runs a command that prints one row per test."""
    results: list[Result] = []

    def on_line(line: str) -> None:
        result = from_row(line, category)
        if result:
            results.append(result)
        if not result or result.outcome == "fail":
            echo(line)

    return verified(name, run(command, on_line), results)


def nextest(*arguments: str) -> list[Result]:
    def on_line(line: str) -> None:
        # nextest's own summary counts a skip as a pass.
        if not line.lstrip().startswith("Summary ["):
            echo(line)

    JUNIT.unlink(missing_ok=True)
    status = run([*CARGO, "nextest", "run", "--profile", "quick", *arguments], on_line)
    return verified("nextest", status, from_junit(JUNIT.read_text("utf-8")) if JUNIT.exists() else [])
