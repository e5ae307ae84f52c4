"""A package, so that mypy can tell its `__main__` from that of the runner."""
