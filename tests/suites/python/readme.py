"""Runs the client examples of the manual, in their order, against BROKERS instead of the printed address.

A comment line below a command is what it prints. Prints `readme.BLOCK TAB pass|fail TAB detail`.
"""
import os
import re
import subprocess
import sys
from pathlib import Path

from examples import example

PRINTED = "localhost:9092"
LIMIT_SECONDS = 90
# Page and heading.
SECTIONS = [
    ("README.md", "First record"),
    ("docs/kafka-compatibility.md", "kcat"),
    ("docs/kafka-compatibility.md", "Kafka scripts"),
    ("docs/kafka-compatibility.md", "Python"),
]


def steps(title, lines):
    """Commands, each with what it prints. A program is one command."""
    if title == "Python":
        printed = [line[2:] for line in lines if line.startswith("# ")]
        return [([sys.executable, "-c", "\n".join(lines)], printed)]
    out = []
    for line in filter(None, lines):
        if line.startswith("# "):
            out[-1][1].append(line[2:])
        else:
            out.append((["bash", "-o", "pipefail", "-c", line], []))
    return out


def run(command, printed):
    """What went wrong, or nothing."""
    command = [word.replace(PRINTED, os.environ["BROKERS"]) for word in command]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_SECONDS)
    print(command[-1], done.stdout, sep="\n", file=sys.stderr)
    missing = [line for line in printed if line not in map(str.strip, done.stdout.splitlines())]
    if done.returncode or missing:
        return f"`{command[-1]}` ended with {done.returncode} and without {missing}: {done.stdout}"
    return ""


def main():
    for page, title in SECTIONS:
        try:
            lines = example(Path(sys.argv[1], page), title).splitlines()
            wrong = next(filter(None, (run(*step) for step in steps(title, lines))), "")
        except (subprocess.TimeoutExpired, LookupError) as error:
            wrong = repr(error)
        name = re.sub(r"\W+", "_", title.lower())
        print(f"readme.{name}", "fail" if wrong else "pass", " ".join(wrong.split())[-400:], sep="\t", flush=True)


main()
