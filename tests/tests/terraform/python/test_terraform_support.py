"""Runs OpenTofu against a broker and a manager. The cases also use the manager's `test_support`."""

import json
import os
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

from test_support import DATA, HOME, Manager, write_private

DEFINITIONS = Path(__file__).parents[1] / "definitions"
# Each test has its own network namespace, so the ports of the manual are free.
BROKER = "127.0.0.1:4566"
MANAGER = "127.0.0.1:9650"
PROVIDER = """
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}
"""
# The provider takes these from the definition alone, so an import into AWS lacks them too.
NOT_IMPORTED = {
    "aws_kinesis_stream": {"enforce_consumer_deletion"},
    "aws_kinesisanalyticsv2_application": {"force_stop", "start_application"},
}
IMPORT_IDS = {
    "aws_kinesis_stream": "{name}",
    "aws_kinesis_resource_policy": "{resource_arn}",
    "aws_msk_topic": "{cluster_arn},{name}",
}


@contextmanager
def services(*settings, env=None):
    """A broker for streams, and a manager. Both have volumes that are declared as encrypted."""
    encrypted = "aws.volumes.encrypted=true"
    write_private(DATA / "broker.properties", encrypted)
    overrides = [word for it in (f"aws.listeners={BROKER}", encrypted, *settings) for word in ("--override", it)]

    with open(HOME / "output.log", "a") as log:
        broker = subprocess.Popen(["millrace-broker", *overrides], stdout=subprocess.PIPE, stderr=log, text=True)
    try:
        assert "ready" in broker.stdout.readline()
        with Manager(listen=MANAGER, env=env) as manager:
            yield manager
    finally:
        broker.kill()
        broker.wait()


class Tofu:
    def __init__(self, manager, text, name="work"):
        self.dir = HOME / name
        self.dir.mkdir()
        (self.dir / "main.tf").write_text(text)
        self.env = {
            **os.environ,
            "AWS_ACCESS_KEY_ID": manager.key["AccessKeyId"],
            "AWS_SECRET_ACCESS_KEY": manager.key["SecretAccessKey"],
            "AWS_REGION": "eu-west-1",
            "AWS_ENDPOINT_URL": f"http://{BROKER}",
            **{f"AWS_ENDPOINT_URL_{it}": manager.url for it in ("KAFKA", "KAFKACONNECT", "KINESIS_ANALYTICS_V2")},
            "TF_CLI_ARGS": "-no-color",
            "TF_INPUT": "0",
        }
        self.run("init", f"-plugin-dir={os.environ['TOFU_PLUGINS']}")

    def run(self, *args):
        started = time.monotonic()
        command = [os.environ["TOFU"], *args]
        done = subprocess.run(command, cwd=self.dir, env=self.env, capture_output=True, text=True, check=False)
        print(f"tofu {args[0]}: {time.monotonic() - started:.0f} s", flush=True)
        assert done.returncode == 0, f"{args}\n{done.stdout[-8000:]}\n{done.stderr}"
        return done.stdout

    def plan(self):
        """The change of each resource that the plan does not leave alone."""
        self.run("plan", "-out=plan")
        changes = json.loads(self.run("show", "-json", "plan")).get("resource_changes", [])
        return {it["address"]: it["change"] for it in changes if it["change"]["actions"] not in (["no-op"], ["read"])}

    def apply(self):
        self.run("apply", "-auto-approve")
        self.run("plan", "-detailed-exitcode")

    def resources(self):
        state = json.loads((self.dir / "terraform.tfstate").read_text())
        return [it for it in state["resources"] if it["mode"] == "managed"]

    def attribute(self, address, name):
        found = next(it for it in self.resources() if f"{it['type']}.{it['name']}" == address)
        return found["instances"][0]["attributes"][name]

    def update(self):
        """Applies the definition's second version, which must replace nothing."""
        self.env["TF_VAR_updated"] = "true"
        events = map(json.loads, self.run("apply", "-auto-approve", "-json").splitlines())
        changes = [event for event in events if event["type"] == "planned_change"]
        assert {it["change"]["action"] for it in changes} - {"read"} == {"update"}, [it["@message"] for it in changes]
        self.run("plan", "-detailed-exitcode")

    def import_all(self):
        """Forgets the state, and imports each resource, which must change none."""
        blocks = [block for resource in self.resources() for block in import_blocks(resource)]
        (self.dir / "terraform.tfstate").unlink()
        (self.dir / "imports.tf").write_text("".join(blocks))

        for address, change in self.plan().items():
            before = change["before"] or {}
            different = {key for key, value in change["after"].items() if before.get(key) != value}
            assert change["actions"] == ["update"], self.run("show", "plan")
            assert different <= NOT_IMPORTED.get(address.split(".")[0], set()), (different, self.run("show", "plan"))

        self.run("apply", "plan")
        (self.dir / "imports.tf").unlink()
        self.run("plan", "-detailed-exitcode")

    def destroy(self):
        self.run("destroy", "-auto-approve")


def import_blocks(resource):
    for instance in resource["instances"]:
        index = f"[{json.dumps(instance['index_key'])}]" if "index_key" in instance else ""
        identifier = IMPORT_IDS.get(resource["type"], "{id}").format(**instance["attributes"])
        yield f'import {{\n  to = {resource["type"]}.{resource["name"]}{index}\n  id = "{identifier}"\n}}\n'


def definition(manager, name):
    """Each definition has a second version, which the variable `updated` selects."""
    variable = 'variable "updated" {\n  default = false\n  type = bool\n}\n'
    tofu = Tofu(manager, PROVIDER + variable + (DEFINITIONS / f"{name}.tf").read_text())
    tofu.env["TF_VAR_home"] = str(HOME)
    return tofu
