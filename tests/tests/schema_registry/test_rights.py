"""The users of the SASL listener, and ACLs on subjects. The other listener's users may create ACLs."""

from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)
from confluent_kafka.schema_registry import SchemaRegistryClient
from test_registry_support import KAFKA, URLS, code, ok, produce, record, register, request
from test_support import millrace

ADMIN = "admin:admin-password"
ALICE = "alice:alice-password"
BOB = "bob:bob-password"


def grant(user, operation, topic, permission=AclPermissionType.ALLOW):
    admin = AdminClient(KAFKA)
    acl = AclBinding(ResourceType.TOPIC, topic, ResourcePatternType.LITERAL, f"User:{user}", "*", operation, permission)
    admin.create_acls([acl])[acl].result()


def test_a_request_needs_credentials():
    assert code("GET", "/subjects") == 40101
    assert code("GET", "/subjects", user="alice:wrong") == 40101
    assert code("GET", "/subjects", headers={"Authorization": "Bearer token"}) == 40101
    assert SchemaRegistryClient({"url": URLS[0], "basic.auth.user.info": ALICE}).get_subjects() == []


def test_a_subject_has_the_acls_of_its_topic():
    grant("alice", AclOperation.WRITE, "orders")
    number = register("orders-value", record("Order"), user=ALICE)
    assert "Order" in ok("GET", f"/schemas/ids/{number}", user=ALICE)["schema"]
    assert code("DELETE", "/subjects/orders-value", user=ALICE) == 40301
    assert code("PUT", "/config/orders-value", {"compatibility": "NONE"}, user=ALICE) == 40301

    assert ok("GET", "/subjects", user=BOB) == []
    assert ok("GET", "/schemas", user=BOB) == []
    assert code("GET", f"/schemas/ids/{number}", user=BOB) == 40301
    assert code("GET", "/subjects/orders-value/versions/1", user=BOB) == 40301
    assert code("POST", "/subjects/orders-value", request(record("Order")), user=BOB) == 40301
    assert code("POST", "/subjects/orders-value/versions", request(record("Order")), user=BOB) == 40301


def test_a_reference_or_an_alias_grants_nothing():
    references = [{"name": "Order", "subject": "orders-value", "version": 1}]
    assert code("POST", "/subjects/open/versions", request(["Order"], references=references), user=BOB) == 40301

    ok("PUT", "/config/alias", {"alias": "orders-value"}, user=ADMIN)
    assert code("GET", "/subjects/alias/versions/1", user=BOB) == 40301


def test_a_denial_applies_to_a_referenced_subject():
    register("secret-value", record("Secret"), user=ADMIN)
    references = [{"name": "Secret", "subject": "secret-value", "version": 1}]
    register("shared-value", ["Secret"], user=ADMIN, references=references)
    grant("alice", AclOperation.READ, "secret")
    assert ok("GET", "/subjects/secret-value/versions/1", user=BOB)

    grant("bob", AclOperation.ALL, "secret", AclPermissionType.DENY)
    assert code("GET", "/subjects/secret-value/versions/1", user=BOB) == 40301
    assert code("GET", "/subjects/shared-value/versions/1?format=resolved", user=BOB) == 40301
    assert code("POST", "/compatibility/subjects/shared-value/versions", request(record("Other")), user=BOB) == 40301

    indirect = request(["null", "Secret"], references=[{"name": "shared", "subject": "shared-value", "version": 1}])
    assert code("POST", "/subjects/indirect/versions", indirect, user=BOB) == 40301


def test_a_subject_in_another_context_needs_the_rights_of_its_topic():
    assert code("POST", "/subjects/:.test:orders-key/versions", request(record("Key")), user=BOB) == 40301
    assert code("GET", "/subjects/orders-key/versions/latest", user=ALICE) == 40401

    register(":.test:orders-key", record("Key"), user=ALICE)
    assert code("DELETE", "/subjects/:.test:orders-key", user=BOB) == 40301
    assert code("GET", "/subjects/orders-key/versions/latest", user=BOB) == 40301


def test_a_denial_applies_to_a_referenced_subject_in_a_context():
    register(":.c:secret-value", record("Secret"), user=ADMIN)
    register(
        ":.c:open", ["Secret"], user=ADMIN, references=[{"name": "Secret", "subject": "secret-value", "version": 1}]
    )

    assert ok("GET", "/subjects/:.c:open/versions/1", user=BOB)
    assert code("GET", "/subjects/:.c:secret-value/versions/1", user=BOB) == 40301
    assert code("GET", "/subjects/:.c:open/versions/1?format=resolved", user=BOB) == 40301


def test_only_an_administrator_chooses_an_id():
    assert millrace("acl", "add", "ANONYMOUS", "all", "cluster").returncode == 0
    grant("bob", AclOperation.ALL, "mine")
    ok("PUT", "/mode/mine-value", {"mode": "IMPORT"}, user=BOB)

    assert code("POST", "/subjects/mine-value/versions", request(record("Mine"), id=2**31 - 1), user=BOB) == 40301
    assert register("mine-value", record("Mine"), user=ADMIN, id=100) == 100


def test_a_subject_has_acls_of_its_own():
    grant("bob", AclOperation.DESCRIBE, "__subject.orders-value")
    assert ok("GET", "/subjects/orders-value/versions", user=BOB) == [1]

    grant("alice", AclOperation.ALL, "__subject.orders-value", AclPermissionType.DENY)
    assert code("GET", "/subjects/orders-value/versions", user=ALICE) == 40301


def test_the_topic_is_not_open_without_acls():
    [error] = produce("_schemas", [{"key": b"k"}], **{"enable.idempotence": False, "linger.ms": 0})
    assert error.name() == "TOPIC_AUTHORIZATION_FAILED"
