"""Runs the commands of the tutorial and the security pages as somebody who copies them: each part in an empty folder, on a machine
where nothing else listens. What it starts ends with it.

`millrace-broker` returns when it is ready (`readme.sh`). A comment line is what the commands print. Prints
`readme.CHAPTER TAB pass|fail TAB detail`.
"""
import subprocess
import sys
import tempfile
from pathlib import Path

from examples import example

LIMIT_SECONDS = 180
ALONE = ["unshare", "--net", "--pid", "--fork", "--kill-child", "bash", "-c"]
# The tutorial waits for its brokers and kills them, so it gets the real program. Each of its commands must succeed.
TUTORIAL = f'set -e; PATH=$(dirname "$(realpath "$MILLRACE_BROKER")"):{Path(sys.executable).parent}:$PATH'
TUTORIAL_STEPS = ["The first record", "A Python client", "A secure cluster", "A user and ACLs", "Lose a node"]
# Name, page, headings, and the command that runs before their examples.
PARTS = [
    ("a_secure_cluster", "kafka-tutorial.md", TUTORIAL_STEPS, TUTORIAL),
    ("tls", "tls.md", ["Enable TLS"], ""),
    ("aws_iam", "authentication.md", ["AWS IAM"], ""),
    ("authorization_acls", "acls.md", ["Enable ACLs"], ""),
    ("client_quotas", "quotas.md", ["Set a quota"], "millrace-broker"),
]


def run(commands, before, folder):
    """What went wrong, or nothing."""
    script = f"ip link set lo up; {before}\n{commands}"
    done = subprocess.run([*ALONE, script], cwd=folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_SECONDS)
    print(script, done.stdout, sep="\n", file=sys.stderr)
    printed = [line[2:] for line in commands.splitlines() if line.startswith("# ")]
    unread = map(str.strip, done.stdout.splitlines())
    missing = [line for line in printed if line not in unread]
    return f"without {missing}: {done.stdout}" if missing or not printed else ""


def main():
    for name, page, headings, before in PARTS:
        with tempfile.TemporaryDirectory() as folder:
            try:
                wrong = run("".join(example(Path(sys.argv[1], page), heading) for heading in headings), before, folder)
            except subprocess.TimeoutExpired as error:
                wrong = f"{error.stdout!r} and no end within {LIMIT_SECONDS} s"
            except KeyError as error:
                wrong = repr(error)
        print(f"readme.{name}", "fail" if wrong else "pass", " ".join(wrong.split())[-400:], sep="\t", flush=True)


main()
