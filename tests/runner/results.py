"""Test results: parses what the tools report, and counts each category separately."""

import xml.etree.ElementTree as ET
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

# Keys are the outcomes in result rows. `either` is an outside test whose own timing decides its result.
OUTCOMES = {"pass": "passed", "fail": "failed", "skip": "skipped", "xfail": "expected failures", "either": "not judged"}
CATEGORIES = {"check": "checks", "generated": "generated cases", "outside": "outside suites", "own": "own tests"}
# Printed by `tests/src/harness/require.rs`.
SKIP_MARKER = "MILLRACE-SKIP: "
OUTSIDE_SUITES = ("kgo", "rdkafka", "rskafka")
MAX_LISTED = 60


@dataclass(frozen=True)
class Result:
    category: str
    name: str
    outcome: str
    detail: str = ""
    # 0 if the tool reports no time.
    seconds: float = 0


def from_junit(report: str) -> list[Result]:
    """Reads nextest's JUnit report."""
    results = []
    for case in ET.fromstring(report).iter("testcase"):
        _, skipped, reason = case.findtext("system-out", "").partition(SKIP_MARKER)
        if case.find("failure") is not None or case.find("error") is not None:
            outcome = "fail"
        else:
            outcome = "skip" if skipped or case.find("skipped") is not None else "pass"
        name = f"{case.get('classname')} {case.get('name')}"
        results.append(Result("own", name, outcome, reason.strip(), float(case.get("time", 0))))
    return results


def from_row(line: str, category: str) -> Result | None:
    """Reads `name TAB outcome TAB detail`. Returns None for any other line."""
    name, outcome, detail, *_ = *line.rstrip("\n").split("\t", 2), "", ""
    if outcome not in OUTCOMES:
        return None
    return Result("outside" if name.split(".")[0] in OUTSIDE_SUITES else category, name, outcome, detail)


def failed(results: Iterable[Result]) -> bool:
    return any(result.outcome == "fail" for result in results)


def summary(results: list[Result]) -> str:
    """Lists skips and failures, then the counts. The last line has own tests, and the failures of all categories."""
    skips = [r for r in results if r.outcome == "skip" and r.category != "outside"]
    failures = [r for r in results if r.outcome == "fail"]
    lines = [f"{OUTCOMES[r.outcome]}: {r.name} {r.detail}"[:300] for r in skips[:MAX_LISTED] + failures[:MAX_LISTED]]
    counts = Counter((r.category, r.outcome) for r in results)
    lines += ["", " " * 17 + "  ".join(OUTCOMES.values())]
    for category, title in CATEGORIES.items():
        cells = (f"{counts[category, outcome]:>{len(label)}}" for outcome, label in OUTCOMES.items())
        lines.append(f"{title:<17}" + "  ".join(cells))
    lines += ["", f"{counts['own', 'pass']} passed, {len(failures)} failed, {counts['own', 'skip']} skipped"]
    return "\n".join(lines)
