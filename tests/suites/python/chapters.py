"""Runs the commands of docs/security.md as somebody who copies them: each part in an empty folder, on a machine
where nothing else listens. What it starts ends with it.

`millrace-broker` returns when it is ready (`readme.sh`). A comment line is what the commands print. Prints
`readme.CHAPTER TAB pass|fail TAB detail`.
"""
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from examples import example

LIMIT_SECONDS = 180
ALONE = ["unshare", "--net", "--pid", "--fork", "--kill-child", "bash", "-c"]
# Heading, and the command that runs before its examples.
PARTS = [
    ("A secure cluster", ""),
    ("TLS", ""),
    ("AWS IAM", ""),
    ("Authorization (ACLs)", ""),
    ("Client quotas", "millrace-broker"),
]


def run(commands, before, folder):
    """What went wrong, or nothing."""
    script = f"ip link set lo up; {before}\n{commands}"
    done = subprocess.run([*ALONE, script], cwd=folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_SECONDS)
    print(script, done.stdout, sep="\n", file=sys.stderr)
    printed = [line[2:] for line in commands.splitlines() if line.startswith("# ")]
    missing = [line for line in printed if line not in map(str.strip, done.stdout.splitlines())]
    return f"without {missing}: {done.stdout}" if missing or not printed else ""


def main():
    for heading, before in PARTS:
        with tempfile.TemporaryDirectory() as folder:
            try:
                wrong = run(example(Path(sys.argv[1]), heading), before, folder)
            except subprocess.TimeoutExpired as error:
                wrong = f"{error.stdout!r} and no end within {LIMIT_SECONDS} s"
            except KeyError as error:
                wrong = repr(error)
        name = re.sub(r"\W+", "_", heading.lower()).strip("_")
        print(f"readme.{name}", "fail" if wrong else "pass", " ".join(wrong.split())[-400:], sep="\t", flush=True)


main()
