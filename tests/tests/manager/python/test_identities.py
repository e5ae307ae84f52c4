"""SCRAM users and CAs that MSK's API names by ARN."""

import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from test_support import DATA, HOME, ON, Manager, admin, attempt, fails, millrace, provisioned, wait_for, write_private

SECRET = "arn:aws:secretsmanager:eu-west-1:000000000000:secret:AmazonMSK_{}-a1B2c3"
AUTHORITY = "arn:aws:acm-pca:eu-west-1:000000000000:certificate-authority/{}"


def serve(responses):
    """Serves `responses` by ARN to signed requests, and returns the variables that select it."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            (arn,) = json.loads(self.rfile.read(int(self.headers["Content-Length"]))).values()
            found = responses.get(arn) if "Credential=OURS/" in self.headers["Authorization"] else None
            body = json.dumps(found or {"__type": "ResourceNotFoundException", "message": "no such ARN"}).encode()
            self.send_response(200 if found else 400)
            self.send_header("Content-Length", len(body))
            self.end_headers()
            self.wfile.write(body)

    server = HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    keys = {"AWS_ACCESS_KEY_ID": "OURS", "AWS_SECRET_ACCESS_KEY": "dummy"}
    return {"AWS_ENDPOINT_URL_SECRETS_MANAGER": url, "AWS_ENDPOINT_URL_ACM_PCA": url, **keys}


def connects(servers, *settings):
    settings = [f"-X{one}" for one in (f"ssl.truststore.location={DATA}/clusters/safe/ca.pem", *settings)]
    return attempt("-b", servers, *settings, "produce", "t", stdin="x\n").returncode == 0


def secret(user, password):
    return json.dumps({"username": user, "password": password})


def test_scram_secrets():
    write_private(DATA / "secrets/AmazonMSK_ann.json", secret("ann", "first"))
    write_private(DATA / "secrets/AmazonMSK_cat.json", secret("cat", "hush"))
    write_private(DATA / "secrets/AmazonMSK_twin.json", secret("ann", "other"))
    write_private(DATA / "secrets/AmazonMSK_broken.json", '{"username": "eve", "password": hush}')
    write_private(DATA / "secrets/database.json", secret("eve", "hush"))
    with Manager(env=serve({SECRET.format("bob"): {"SecretString": secret("bob", "pässword")}})) as manager:
        arn = manager.create("safe", brokers=1, ClientAuthentication={"Sasl": {"Scram": ON}}, EncryptionInfo={})
        millrace(*admin("safe"), "topic", "create", "t")

        def signs_in(user, password):
            scram = "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", f"sasl.username={user}"
            return connects(manager.bootstrap(arn, "SaslScram"), *scram, f"sasl.password={password}")

        good = [SECRET.format(name) for name in ("ann", "bob")]
        bad = [SECRET.format(name) for name in ("twin", "broken", "absent", "/../database")]
        bad.append(SECRET.format("cat").replace("a1B2c3", "writer"))
        bad.append(SECRET.replace("AmazonMSK_", "").format("database"))
        response = manager.kafka.batch_associate_scram_secret(ClusterArn=arn, SecretArnList=good + bad)
        assert [it["SecretArn"] for it in response["UnprocessedScramSecrets"]] == bad
        assert "hush" not in str(response)
        assert manager.kafka.list_scram_secrets(ClusterArn=arn)["SecretArnList"] == good
        wait_for("the users", lambda: signs_in("ann", "first") and signs_in("bob", "pässword"))
        assert not signs_in("eve", "hush")
        assert "first" not in (DATA / "clusters/safe/record.json").read_text()

        # A new manager reads the secrets at once, and a running one each minute.
        write_private(DATA / "secrets/AmazonMSK_ann.json", secret("ann", "second"))
        manager.kill()
        manager.start()
        wait_for("the new password", lambda: signs_in("ann", "second"))
        assert not signs_in("ann", "first")

        manager.kafka.batch_disassociate_scram_secret(ClusterArn=arn, SecretArnList=good[1:])
        wait_for("the removal", lambda: not signs_in("bob", "pässword"))
        manager.delete(arn)


def certificate(name, subject, issuer=None):
    """Writes NAME.pem with the key and the certificate, and returns the certificate."""
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "key", "-subj", subject]
    if issuer:
        command += ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.pem", "-addext", "basicConstraints=CA:FALSE"]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    write_private(HOME / f"{name}.pem", (HOME / "key").read_text() + text)
    return text


def test_certificate_authorities():
    write_private(DATA / "certificate-authorities/filed.pem", certificate("filed", "/CN=filed"))
    write_private(DATA / "certificate-authorities/keyed.pem", (HOME / "filed.pem").read_text())
    served = {AUTHORITY.format("served"): {"Certificate": certificate("served", "/CN=served")}}
    certificate("other", "/CN=other")
    for issuer in ("filed", "served", "other"):
        certificate(f"of-{issuer}", "/CN=shop", issuer)

    def trusting(*names):
        tls = {**ON, "CertificateAuthorityArnList": [AUTHORITY.format(name) for name in names]}
        return {"ClientAuthentication": {"Tls": tls}}

    with Manager(env=serve(served)) as manager:
        for name, cause in [("absent", "no such ARN"), ("keyed", "has a private key")]:
            with fails("BadRequestException", cause):
                manager.kafka.create_cluster(ClusterName="c", **provisioned(EncryptionInfo={}, **trusting(name)))

        arn = manager.create("safe", brokers=1, EncryptionInfo={}, **trusting("filed", "served"))
        millrace(*admin("safe"), "topic", "create", "t")

        def is_accepted(name):
            return connects(manager.bootstrap(arn, "Tls"), "security.protocol=SSL", f"ssl.keystore.location={name}.pem")

        assert [is_accepted(f"of-{issuer}") for issuer in ("filed", "served", "other")] == [True, True, False]

        # The user's CA can issue any name, and must not create a super user.
        settings = dict(line.split("=", 1) for line in admin("safe")[1].read_text().splitlines() if "=" in line)
        show = ["openssl", "x509", "-noout", "-subject", "-nameopt", "compat", "-in", settings["ssl.keystore.location"]]
        certificate("forged", subprocess.check_output(show, text=True).strip().removeprefix("subject="), "filed")
        millrace(*admin("safe"), "acl", "add", "User:CN=shop", "write", "topic", "t")
        wait_for("the ACL", lambda: not is_accepted(DATA / "clusters/safe/client"))
        assert is_accepted("of-filed") and not is_accepted("forged")
        assert attempt(*admin("safe"), "-Xssl.keystore.location=forged.pem", "topic", "list").returncode != 0

        manager.update("update_security", arn, **trusting("served"))
        assert [is_accepted(f"of-{issuer}") for issuer in ("filed", "served")] == [False, True]
        manager.delete(arn)
