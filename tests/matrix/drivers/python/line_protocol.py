"""The Python drivers' side of the protocol that the matrix's README describes."""

import asyncio
import sys
import threading
from collections.abc import Callable

output = threading.Lock()


def report(name: str, kind: str, text: str) -> None:
    with output:
        print(name, kind, text.replace("\n", " "), flush=True)


def serve(create: Callable[[str], object]) -> None:
    """Creates an object for each name. A command calls its method of that name, which may be a coroutine."""
    clients: dict[str, object] = {}
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    def respond(name: str, command: str, *arguments: str) -> None:
        try:
            result = getattr(clients.setdefault(name, create(name)), command)(*arguments)
            if asyncio.iscoroutine(result):
                asyncio.run_coroutine_threadsafe(result, loop).result()
            report(name, "ok", "")
        except Exception as error:  # noqa: BLE001 (whatever a client raises is its result)
            report(name, "error", repr(error))

    for line in sys.stdin:
        threading.Thread(target=respond, args=line.split(), daemon=True).start()
