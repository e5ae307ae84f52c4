"""Lints the manager's chart, and checks its objects against Kubernetes' schemas: test_manager_chart.py CHART."""

import json
import sys

import helm_python as helm
import kubernetes_validate
import yaml

EVERYTHING = {
    "imagePullSecrets": [{"name": "registry"}],
    "zones": ["a", "b"],
    "subnets": {"subnet-1": "a"},
    "storageClass": "fast",
    "tolerations": [{"key": "streams", "operator": "Exists"}],
    "stateUrl": "s3://bucket/prefix",
    "filesSecret": "files",
    "manager": {
        **{f"{it}Secret": it for it in ("environment", "settings", "keys", "tls")},
        "storage": {"className": "fast"},
        "nodeSelector": {"disk": "fast"},
    },
}


def render(chart, values):
    rendered = helm.Chart.load(chart).render(values, name="manager", namespace="streams", is_install=True)
    found = [it for path, text in rendered.items() if path.endswith(".yaml") for it in yaml.safe_load_all(text) if it]

    for each in found:
        for version in ("1.25", kubernetes_validate.latest_version()):
            kubernetes_validate.validate(each, version, strict=True)
    return {each["kind"]: each for each in found}


def main(chart):
    report = helm.lint(chart, strict=True)
    assert not [it for it in report["messages"] if it["severity"] > 1] + report["errors"], report
    assert "Secret" in render(chart, {})

    objects = render(chart, EVERYTHING)
    config = json.loads(objects["ConfigMap"]["data"]["kubernetes.json"])
    assert "Secret" not in objects and "ClusterRole" not in objects
    assert all(config[key] == value for key, value in EVERYTHING.items() if key != "manager"), config


main(sys.argv[1])
