"""Extracts the examples from a page of the manual."""

import re
from pathlib import Path


def example(page: Path, heading: str) -> str:
    """Joins the shell and Python blocks between a heading and the next one. Raises KeyError if there is none."""
    parts = re.split(r"^##+ (.+)\n", page.read_text(encoding="utf-8"), flags=re.MULTILINE)
    section = dict(zip(parts[1::2], parts[2::2], strict=True))[heading]
    blocks = re.findall(r"^```(?:sh|python)\n(.*?)^```$", section, flags=re.MULTILINE | re.DOTALL)
    if not blocks:
        raise KeyError(heading)
    return "".join(blocks)
