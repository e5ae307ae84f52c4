"""The Helm chart as Helm sees it: lints it, renders it, and holds every object against Kubernetes' own schemas.

chart.py CHART OUT: the objects of the default release `events` in the namespace `streams` go to OUT, as JSON by kind and name.
"""

import base64
import json
import sys

import helm_python as helm
import kubernetes_validate
import yaml

# The oldest that Chart.yaml names, and the newest that is known.
KUBERNETES = ["1.25", kubernetes_validate.latest_version()]
VARIANTS = {
    "defaults": {},
    "one of each": {
        "config": {"default.replication.factor": 1, "min.insync.replicas": 1},
        "controllers": {"replicas": 1},
        "brokers": {"replicas": 1},
    },
    "everything set": {
        "image": {"repository": "registry.local/millrace", "tag": "next"},
        "imagePullSecrets": [{"name": "registry"}],
        "config": {"num.partitions": 12},
        "controllers": {"storage": {"className": "fast"}, "nodeSelector": {"disk": "fast"}},
        "brokers": {"tolerations": [{"key": "streams", "operator": "Exists"}]},
        "tls": {"secret": "my-tls"},
        "admin": {"secret": "my-admin"},
    },
}


def objects(chart, values):
    rendered = chart.render(values, name="events", namespace="streams", is_install=True)
    texts = (text for path, text in rendered.items() if path.endswith(".yaml"))
    found = [each for text in texts for each in yaml.safe_load_all(text) if each]
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in found}


def main(path, out):
    report = helm.lint(path, strict=True)
    findings = [each for each in report["messages"] if each["severity"] > 1] + report["errors"]
    assert not findings, findings
    chart = helm.Chart.load(path)
    for name, values in VARIANTS.items():
        found = objects(chart, values)
        for each in found.values():
            for version in KUBERNETES:
                kubernetes_validate.validate(each, version, strict=True)
        assert ("Secret/events-tls" in found) == ("tls" not in values), name
        print(f"{name}: {', '.join(found)}")

    try:
        objects(chart, {"controllers": {"replicas": 2}})
    except helm.HelmError as error:
        assert "one, three or five controllers" in str(error), error
    else:
        raise AssertionError("two controllers were accepted")

    config = {"super.users": "User:ops", "log.retention.ms": 604800000, "metrics.names": ["jmx", "msk"], "otlp.traces.ratio": 0.5}
    pod = objects(chart, {"config": config})["StatefulSet/events-brokers"]["spec"]["template"]
    variables = {each["name"]: each.get("value") for each in pod["spec"]["containers"][0]["env"]}
    assert variables["KAFKA_SUPER_USERS"] == "User:admin;User:millrace-node@events;User:ops", variables
    assert variables["KAFKA_SSL_PRINCIPAL_MAPPING_RULES"].startswith("RULE:^CN=events(,.*)?$/millrace-node@events/,")
    values = [variables[name] for name in ("KAFKA_LOG_RETENTION_MS", "KAFKA_METRICS_NAMES", "KAFKA_OTLP_TRACES_RATIO")]
    assert values == ["604800000", "jmx,msk", "0.5"], values
    assert variables["MILLRACE_BOOTSTRAP_SERVER"] == "events.streams.svc:9092", variables

    found = objects(chart, {})
    admin = {name: base64.b64decode(text).decode() for name, text in found["Secret/events-admin"]["data"].items()}
    password = admin["admin.scram"].split("password=")[1].rstrip("]")
    assert len(password) == 32 and f'password="{password}"' in admin["admin.properties"], "two passwords"
    with open(out, "w") as file:
        json.dump(found, file, indent=1)


main(*sys.argv[1:])
