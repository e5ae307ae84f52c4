"""The operations of `schema.registry.listeners`."""

import base64
import json
import re

from test_http_port import PASSWORD, PRIVATE, VALUE
from test_table import REPOSITORY, assert_covered, request

ORIGIN = "http://127.0.0.1:8081"
SUBJECT = f"{PRIVATE}-orders"
SCHEMA = {"schema": json.dumps({"type": "long", "note": VALUE}), "metadata": {"properties": {"team": "shop"}}}
DENIED, OK = 403, 200


def call(method, path, credentials, body):
    headers = {"Authorization": "Basic " + base64.b64encode(credentials.encode()).decode()} if credentials else {}
    return request(method, f"{ORIGIN}/{path}", headers, body and json.dumps(body))


class Registry:
    """A row sends one request as each unauthorized caller, and then as the permitted user."""

    def __init__(self):
        self.called = set()

    def row(self, method, route, *parts, status=DENIED, query="", body=None):
        """`parts` replace the stars of `route`. `status` is for users without rights."""
        self.called.add((method, route))
        path = route.replace("*", "{}").format(*parts) + query

        for credentials in (None, "permitted:the password in another cluster"):
            response = call(method, path, credentials, body)
            assert response.status == 401, f"{method} {path} as {credentials}: {response}"

        for user in ("no-rights", "denied"):
            response = call(method, path, f"{user}:{PASSWORD}", body)
            assert response.status == status, f"{method} {path} as {user}: {response}"
            assert PRIVATE not in (response.text.replace(SUBJECT, "") if SUBJECT in path else response.text), response

        response = call(method, path, f"permitted:{PASSWORD}", body)
        assert response.status in (OK, 204), f"{method} {path} as permitted: {response}"
        return response.text


def test_registry():
    registry = Registry()
    for route in ("", "v1/metadata/id", "v1/metadata/version", "schemas/types", "contexts", "config", "mode"):
        registry.row("GET", route, status=OK)
    registry.row("POST", "", status=OK)

    version = json.loads(registry.row("POST", "subjects/*/versions", SUBJECT, body=SCHEMA))
    schema_rows(registry, version)
    subject_rows(registry)
    setting_rows(registry)
    registry.row("DELETE", "subjects/*/versions/*", SUBJECT, 1)
    registry.row("DELETE", "subjects/*", SUBJECT, query="?permanent=true")
    registry.row("DELETE", "", query="contexts/unused")

    table = (REPOSITORY / "broker/services/registry/src/api/table.rs").read_text()
    assert_covered(set(re.findall(r'row\(Method::([A-Z]+), "([^"]*)"', table)), registry.called)


def schema_rows(registry, version):
    for route in ("schemas", "subjects"):
        assert SUBJECT in registry.row("GET", route, status=OK)
    for route in ("schemas/ids/*", "schemas/ids/*/schema", "schemas/ids/*/subjects", "schemas/ids/*/versions"):
        assert PRIVATE in registry.row("GET", route, version["id"])

    assert VALUE in registry.row("GET", "schemas/guids/*", version["guid"])
    ids = f"schemas/guids/{version['guid']}/ids"
    assert call("GET", ids, f"no-rights:{PASSWORD}", None).text == "[]"
    assert registry.row("GET", "schemas/guids/*/ids", version["guid"], status=OK) != "[]"


def subject_rows(registry):
    assert VALUE in registry.row("POST", "subjects/*", SUBJECT, body=SCHEMA)
    assert VALUE in registry.row("GET", "subjects/*/metadata", SUBJECT, query="?key=team&value=shop")
    registry.row("GET", "subjects/*/versions", SUBJECT)
    for route in ("subjects/*/versions/*", "subjects/*/versions/*/schema", "subjects/*/versions/*/referencedby"):
        registry.row("GET", route, SUBJECT, 1)
    for route in ("compatibility/subjects/*/versions", "compatibility/subjects/*/versions/*"):
        registry.row("POST", route, SUBJECT, 1, body=SCHEMA)


def setting_rows(registry):
    for route, body in [("config", {"compatibility": "FULL"}), ("mode", {"mode": "READWRITE"})]:
        registry.row("PUT", route, body=body)
        registry.row("DELETE", route)
        registry.row("PUT", f"{route}/*", SUBJECT, body=body)
        registry.row("GET", f"{route}/*", SUBJECT)
        registry.row("DELETE", f"{route}/*", SUBJECT)
