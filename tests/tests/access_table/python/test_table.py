"""The callers of `keys.json`, and the table that calls each operation of an AWS API as each of them."""

import functools
import http.client
import re
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import boto3
from botocore import UNSIGNED, xform_name
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

REPOSITORY = Path(__file__).resolve().parents[4]
REGION = "eu-west-1"
ACCOUNT, FOREIGN_ACCOUNT = "123456789012", "999999999999"
OK, DENIED, UNSUPPORTED = "OK", "AccessDeniedException", "UnsupportedOperationException"


@dataclass(frozen=True)
class Caller:
    key: str | None
    secret: str | None
    refusal: str = DENIED
    uses_acls: bool = False


PERMITTED = Caller("permitted", "permitted")
PERMITTED_BY_ACL = Caller("permitted-by-acl", "permitted-by-acl", uses_acls=True)
FOREIGN = Caller("foreign", "foreign")
UNAUTHORIZED = {
    "an anonymous caller": Caller(None, None, "MissingAuthenticationTokenException"),
    "a user without rights": Caller("no-rights", "no-rights", uses_acls=True),
    "a user denied by a policy": Caller("denied", "denied"),
    "a user denied by an ACL": Caller("denied-by-acl", "denied-by-acl", uses_acls=True),
    "a user with a policy for another cluster": FOREIGN,
    "another cluster's key": Caller("unknown", "unknown", "UnrecognizedClientException"),
    "another cluster's key with a known id": Caller("permitted", "other", "InvalidSignatureException"),
}


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    text: str


def request(method, url, headers=None, body=None, source="127.0.0.1"):
    """Follows no redirect."""
    parts = urlsplit(url)
    with closing(http.client.HTTPConnection(parts.netloc, timeout=60, source_address=(source, 0))) as connection:
        connection.request(method, url.removeprefix(f"http://{parts.netloc}"), body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read().decode(errors="replace"))


@functools.cache
def client(endpoint, service, caller=PERMITTED):
    config = Config(
        parameter_validation=False,
        inject_host_prefix=False,
        retries={"total_max_attempts": 1},
        signature_version="v4" if caller.key else UNSIGNED,
    )
    keys = {"aws_access_key_id": caller.key, "aws_secret_access_key": caller.secret}
    return boto3.client(service, endpoint_url=endpoint, region_name=REGION, config=config, **keys)


def documented(page, marker="operations"):
    """By operation, whether it is implemented. Each API has a unit test that keeps this table equal to its own."""
    table = (REPOSITORY / "docs" / page).read_text().split(f"<!-- {marker} -->")[1].split("<!--")[0]
    rows = re.findall(r"^\| (.+?) \| (yes|no) \|", table, re.MULTILINE)
    return {name: implemented == "yes" for names, implemented in rows for name in names.split(", ")}


def assert_covered(served, called):
    assert not served - called, f"add rows for {sorted(served - called)}"
    assert not called - served, f"the API table does not list {sorted(called - served)}"


class Table:
    """A row sends one request as each unauthorized caller, and then as `control`, whose output it returns."""

    def __init__(self, endpoint, services, operations, control=PERMITTED):
        self.endpoint = endpoint
        self.models = {service: client(endpoint, service).meta.service_model for service in services}
        self.signing_name = self.models[services[0]].signing_name
        self.operations = operations
        self.control = control
        self.called = set()

    def row(self, operation, outcome=OK, /, **parameters):
        """`outcome` is the control caller's."""
        return self.check(operation, lambda caller: self.call(caller, operation, parameters), outcome)

    def http_row(self, operation, method, path, outcome=OK, **content):
        """For an operation that boto3 does not have."""
        return self.check(operation, lambda caller: self.send(caller, method, path, **content), outcome)

    def listing_row(self, operation, field):
        """ACLs filter a listing instead of refusing it, so `field` must be empty."""

        def call(caller):
            code, output = self.call(caller, operation, {})
            is_filtered = code == OK and caller.uses_acls and not output[field]
            return DENIED if is_filtered else code, output

        assert self.check(operation, call, OK)[field], f"{operation} has nothing to hide"

    def check(self, operation, call, outcome):
        self.called.add(operation)
        for who, caller in UNAUTHORIZED.items():
            expected = UNSUPPORTED if (outcome, caller.refusal) == (UNSUPPORTED, DENIED) else caller.refusal
            code, output = call(caller)
            assert code == expected, f"{operation} as {who}: expected {expected}, got {code}: {output}"

        code, output = call(self.control)
        assert code == outcome, f"{operation} as {self.control.key}: expected {outcome}, got {code}: {output}"
        return output

    def finish(self):
        """Requires a row for each implemented operation, and calls the others."""
        assert_covered({name for name, implemented in self.operations.items() if implemented}, self.called)

        for operation in sorted(self.operations.keys() - self.called):
            members = self.models[self.service_of(operation)].operation_model(operation).input_shape.members
            path = {name: "1" for name, shape in members.items() if shape.serialization.get("location") == "uri"}
            # botocore reads the keys of this map to choose DynamoDB's endpoint.
            tables = {"RequestItems": {}} if "RequestItems" in members else {}
            self.row(operation, UNSUPPORTED, **path, **tables)

    def service_of(self, operation):
        return next(service for service, model in self.models.items() if operation in model.operation_names)

    def call(self, caller, operation, parameters):
        method = getattr(client(self.endpoint, self.service_of(operation), caller), xform_name(operation))
        try:
            return OK, method(**parameters)
        except ClientError as error:
            return error.response["Error"]["Code"], error.response["Error"]

    def send(self, caller, method, path, headers=None):
        signed = AWSRequest(method, self.endpoint + path, headers)
        if caller.key:
            SigV4Auth(Credentials(caller.key, caller.secret), self.signing_name, REGION).add_auth(signed)

        response = request(method, signed.url, dict(signed.headers))
        return OK if response.status == 200 else response.headers["x-amzn-ErrorType"], response.text
