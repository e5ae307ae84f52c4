"""Tests of the runner's counting and of the checks before a build. Prints one row per test."""

import os
import re
import runpy
import shutil
import subprocess
import tempfile
import threading
import traceback
from pathlib import Path
from unittest import mock

import stages
import suites
import test_caches
import test_rust_api
from commands import missing, rows
from history import History
from results import SKIP_MARKER, Result, from_junit, from_row, summary
from timing import Usage, slowest, stage_table


def outcomes(results):
    return [result.outcome for result in results]


def test_a_skipped_rust_test_is_not_a_pass():
    assert f'"{SKIP_MARKER}"' in Path("tests/src/harness/require.rs").read_text()
    skip = f"<testcase><system-out>test a ... {SKIP_MARKER}needs root\n</system-out></testcase>"
    results = from_junit(f"<s><testcase/>{skip}<testcase><failure/></testcase><testcase><error/></testcase></s>")
    assert outcomes(results) == ["pass", "skip", "fail", "fail"]
    assert results[1].detail == "needs root"


def test_the_times_of_stages_and_tests_are_reported():
    table = stage_table({"lint": Usage(61, 120, 0), "rust": Usage(39, 5, 25)})
    assert re.search(r"total +1 min 40 s +2 min  5 s +25%$", table), table

    results = from_junit('<s><testcase name="a" time="2.4"/><testcase name="b" time="30"/><testcase name="c"/></s>')
    assert [line.split()[::3] for line in slowest(results).splitlines()[1:]] == [["30", "b"], ["2", "a"]]


def test_categories_are_counted_separately():
    lines = ["kcat.a\tpass\t", "kcat.b\tskip\t", "kgo.a\tpass\t", "kgo.b\txfail\t", "kgo.c\teither\t", "kgo.d\tfail\t"]
    text = summary([*(from_row(line, "own") for line in lines), Result("generated", "a", "pass")])
    assert re.search(r"outside suites +1 +1 +0 +1 +1\n", text), text
    assert text.endswith("\n1 passed, 1 failed, 1 skipped"), text


def test_a_command_that_dies_or_reports_nothing_fails():
    assert outcomes(rows("a", ["true"])) == ["fail"]
    assert outcomes(rows("a", ["sh", "-c", r"printf 'a\tpass\t\n'; exit 1"])) == ["pass", "fail"]


def test_a_missing_prerequisite_fails_only_in_ci():
    for ci, outcome in [("", "skip"), ("true", "fail")]:
        with mock.patch.dict(os.environ, CI=ci):
            assert outcomes(missing("own", "a", "b")) == [outcome]


def test_every_suite_run_belongs_to_one_tier():
    lists = Path("tests/suites/expected").rglob("*.tsv")
    runs = [path.stem + (" --cluster" if path.parent.name == "cluster" else "") for path in lists]
    assert sorted(suites.QUICK + suites.FULL) == sorted([*runs, "conformance", "kgo --cluster --chaos"])
    assert sorted(run.split()[0] for run in suites.QUICK) == sorted(suites.PREREQUISITES)


def test_a_prefix_selects_its_parts() -> None:
    select = runpy.run_path("tests/runner/__main__.py")["select"]
    assert select(stages.FULL, ["install"]) == ["build", "install-archive", "install-deb", "install-cargo"]
    assert select(stages.FULL, ["install-cargo"]) == ["install-cargo"]
    assert select(stages.FULL, []) == list(stages.FULL)


def test_concurrent_stages_overlap_and_each_reports_its_results():
    runner = runpy.run_path("tests/runner/__main__.py")
    assert runner["steps"](list(stages.QUICK))[-2:] == [["suites"], ["tooling", "docker", "release"]]
    assert runner["steps"](list(stages.FULL)) == [[name] for name in stages.FULL]

    both_run = threading.Barrier(2, timeout=120)

    def stage(outcome):
        both_run.wait()
        return [Result("own", "a", outcome)]

    tier = {"docker": lambda: stage("pass"), "release": lambda: stage("fail")}
    assert outcomes(runner["run_step"](tier, list(tier), None)) == ["pass", "fail"]


def test_an_empty_selection_of_suites_fails():
    with mock.patch.dict(os.environ, SUITES="conformance"):
        assert outcomes(suites.run_suites(suites.FULL)) == ["fail"]


def test_only_a_pass_of_the_same_commit_and_selection_is_resumed():
    with tempfile.TemporaryDirectory() as path:
        checkout = Path(path)
        git = ["git", "-C", path, "-c", "user.name=test", "-c", "user.email=test@localhost"]
        commit = [*git, "commit", "-q", "--allow-empty", "--no-gpg-sign", "-m", "test"]
        (checkout / ".gitignore").write_text("target")
        for command in [[*git, "init", "-q"], [*git, "add", "."], commit]:
            subprocess.run(command, check=True)

        results = [Result("own", "a", "pass"), Result("outside", "b", "skip")]
        history = History.open(checkout)
        history.record("rust", results)
        history.record("package", [*results, Result("own", "c", "skip", "needs root")])
        assert history.passed("package") is None
        history.record("fuzz", [Result("check", "fuzz", "fail")])
        assert [History.open(checkout).passed(part) for part in ("rust", "fuzz", "docker")] == [results, None, None]
        with mock.patch.dict(os.environ, SUITES="another"):
            assert History.open(checkout).passed("rust") is None

        subprocess.run(commit, check=True)
        history.record("docker", results)
        assert history.passed("docker") is None
        assert History.open(checkout).passed("rust") is None

        (checkout / "uncommitted").touch()
        assert History.open(checkout) is None


def build_deps(**changes):
    """Runs the script as an ordinary user on a PATH of fake programs. None removes a program."""
    programs = {"uname": "echo Linux", "id": "echo 1000", "rustc": "echo rustc 1.100.0", "apt-get": 'echo "$@" >&2'}
    programs |= {"cargo": "", "g++": "", "python3": ""} | changes
    with tempfile.TemporaryDirectory() as path:
        for name in ("bash", "cut", "dirname", "env", "sed", "sort"):
            Path(path, name).symlink_to(shutil.which(name))
        for name, body in programs.items():
            if body is not None:
                Path(path, name).write_text(f"#!/bin/sh\n{body}\n")
                Path(path, name).chmod(0o755)
        env = {"PATH": path, "HOME": path, "LIBCLANG_PATH": path}
        done = subprocess.run(["bash", "tools/build-deps.sh"], env=env, input="", capture_output=True, text=True)
    return done.returncode, done.stderr


def test_present_packages_need_no_root():
    assert build_deps() == (0, "")


def test_an_unsupported_system_or_rust_is_named():
    for changes, message in [
        ({"uname": "echo Darwin"}, "only on Linux, and this is Darwin"),
        ({"cargo": None, "rustc": None}, "none was found"),
        ({"rustc": "exit 1"}, "none was found"),
        ({"rustc": "echo rustc 1.63.0"}, "this is 1.63.0"),
    ]:
        status, text = build_deps(**changes)
        assert status == 1 and message in text, text


def test_missing_packages_are_installed_or_named():
    for changes, expected in [
        ({}, 1),
        ({"sudo": "exit 1"}, 1),
        ({"sudo": '[ "$1" = -n ] || exec "$@"'}, 0),
        ({"id": "echo 0"}, 0),
    ]:
        status, text = build_deps(**changes, **{"g++": None})
        assert status == expected and "install -y --no-install-recommends g++\n" in text, text


if __name__ == "__main__":
    for name, test in [*globals().items(), *vars(test_caches).items(), *vars(test_rust_api).items()]:
        if name.startswith("test_") and callable(test):
            try:
                test()
                print(f"tooling.{name}\tpass\t")
            except AssertionError:
                print(f"{traceback.format_exc()}tooling.{name}\tfail\t")
