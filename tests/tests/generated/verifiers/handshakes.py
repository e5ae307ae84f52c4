"""`handshakes.py CA KEYSTORE HOST…` serves a PEM keystore on loopback, and connects with four TLS libraries.

Each must accept every host name, and must reject another CA and another host name. The other programs in this
directory take `PORT (CA HOST)…`, and print `ok` or the verification error for each pair.
"""

import socket
import ssl
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import NamedTuple

PROGRAMS = {
    "Java": ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "Verify.java"],
    "Go": ["go", "run", "."],
    "Node.js": ["node", "verify.js"],
}


class Case(NamedTuple):
    ca: str
    host: str
    is_valid: bool


def serve(keystore: str) -> int:
    """Returns the port."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(keystore)

    class Handler(BaseRequestHandler):
        def handle(self) -> None:
            # The client reports a failed handshake, and closes first.
            with suppress(OSError), context.wrap_socket(self.request, server_side=True) as connection:
                connection.recv(1)

    server = ThreadingTCPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_address[1]


def openssl(port: int, case: Case) -> str:
    context = ssl.create_default_context(cafile=case.ca)
    # The default since Python 3.13.
    context.verify_flags |= ssl.VERIFY_X509_STRICT

    try:
        with socket.create_connection(("127.0.0.1", port)) as tcp, context.wrap_socket(tcp, server_hostname=case.host):
            return "ok"
    except ssl.SSLCertVerificationError as error:
        return error.verify_message


def failures(port: int, cases: list[Case]) -> list[str]:
    verdicts = {"OpenSSL": [openssl(port, case) for case in cases]}
    pairs = [word for case in cases for word in (case.ca, case.host)]
    for name, command in PROGRAMS.items():
        output = subprocess.check_output([*command, str(port), *pairs], cwd=Path(__file__).parent, text=True)
        verdicts[name] = output.splitlines()

    return [
        f"{name}: {case}: {verdict}"
        for name, lines in verdicts.items()
        for case, verdict in zip(cases, lines, strict=True)
        if (verdict == "ok") != case.is_valid
    ]


def main(ca: str, keystore: str, *hosts: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=other"
        files = ["-keyout", "other.key", "-out", "other.pem"]
        subprocess.run([*request.split(), *files], cwd=directory, check=True, capture_output=True)

        cases = [Case(ca, host, is_valid=True) for host in hosts]
        cases.append(Case(f"{directory}/other.pem", hosts[0], is_valid=False))
        cases.append(Case(ca, "other.invalid", is_valid=False))
        if found := failures(serve(keystore), cases):
            sys.exit("\n".join(found))


if __name__ == "__main__":
    main(*sys.argv[1:])
