"""Runs a container's command as its user, with its mounts, in its own namespaces. Images are the host's files."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from test_control_plane import GATEWAY
from test_support import HOME

ROOT = Path(__file__).parents[4]
HOSTS = HOME / "hosts"
CACHE = Path(os.environ["MILLRACE_CACHE"])
PATH = "/usr/local/bin:/usr/bin:/bin"
SYSTEM = ["/usr", "/etc/alternatives", "/etc/ld.so.cache", "/etc/ssl", *map(str, Path("/etc").glob("java*"))]
# The tags that can be pulled.
TAGS = {"test", "next"}


def image(reference):
    """The mounts and the variables that the image's Dockerfile gives it, or None."""
    name, _, tag = reference.partition(":")
    programs = {f"/usr/local/bin/{it}": shutil.which(it) for it in ("millrace", "millrace-broker")}

    if tag in TAGS and name == "millrace":
        files = {"/etc/kafka/docker": ROOT / "docker/image/etc/kafka/docker", "/usr/local/bin/sh": "/usr/bin/bash"}
        return programs | files, {"KAFKA_HTTP_LISTENERS": ":11001"}
    if tag in TAGS and name == "millrace-manager":
        variables = {"LANG": "C.UTF-8", "MILLRACE_CACHE": str(CACHE), "MILLRACE_OFFLINE": "1"}
        # The test's machine has two cores for all JVMs.
        variables["JAVA_TOOL_OPTIONS"] = "-XX:TieredStopAtLevel=1"
        return programs | {str(CACHE / "jars"): CACHE / "jars"}, variables
    return None


def expand(text, variables):
    """Replaces $(NAME) if the variable is defined, and $$ by $."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda it: "$" if it[0] == "$$" else variables.get(it[1], it[0]), text)


def timestamp():
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


class Container:
    """`volumes` has each volume's directory, and whether it is read-only."""

    def __init__(self, pod, spec, variables, volumes, namespace, log):
        files, defaults = image(spec["image"])
        name = pod["metadata"]["name"]
        security = pod["spec"]["securityContext"]
        self.log = log
        self.user = ["setpriv", f"--reuid={security['runAsUser']}", f"--regid={security['runAsGroup']}"]
        self.user += ["--clear-groups", "--no-new-privs"]

        api = {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": "443"}
        self.env = {"PATH": PATH, "HOME": "/tmp", "HOSTNAME": name, **api, **defaults, **variables}
        self.env["AWS_EC2_METADATA_DISABLED"] = "true"

        options = ["--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", name, "--cap-add", "ALL"]
        options += ["--proc", "/proc", "--dev", "/dev"]
        for path in SYSTEM:
            options += mount(path, path)
        for path in ("bin", "lib", "lib64"):
            options += ["--symlink", f"usr/{path}", f"/{path}"]
        options += ["--tmpfs", "/usr/local/bin"]
        for target, source in {**files, "/etc/hosts": HOSTS, "/etc/passwd": HOME / "passwd"}.items():
            options += mount(source, target) if Path(source).exists() else []
        for entry in spec.get("volumeMounts", []):
            directory, is_read_only = volumes[entry["name"]]
            options += mount(directory, entry["mountPath"], is_read_only or entry.get("readOnly", False))
        options += ["--remount-ro", "/", "--chdir", spec.get("workingDir", "/")]

        words = [expand(word, variables) for word in spec["command"] + spec.get("args", [])]
        reader, writer = os.pipe()
        command = ["nsenter", f"--net=/proc/{namespace}/ns/net", "bwrap", "--info-fd", str(writer), *options]
        with open(log, "w") as output:
            self.process = subprocess.Popen(
                [*command, *self.user, *words],
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                pass_fds=[writer],
            )

        os.close(writer)
        with open(reader) as info:
            self.pid = json.load(info)["child-pid"]
        self.started = timestamp()

    def signal(self, number=signal.SIGKILL):
        if self.process.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def state(self):
        code = self.process.poll()
        if code is None:
            return {"running": {"startedAt": self.started}}

        ended = {"exitCode": code, "startedAt": self.started, "finishedAt": timestamp()}
        message = {"message": self.log.read_text(errors="replace")[-2048:]} if code else {}
        return {"terminated": ended | message}

    def execute(self, *words, stdin=""):
        """As `kubectl exec`."""
        command = ["nsenter", "--target", str(self.pid), "--mount", "--net", "--pid", "--uts", "--root", "--wd"]
        command += [*self.user, *map(str, words)]
        return subprocess.run(command, env=self.env, input=stdin, capture_output=True, text=True, check=False)


def mount(source, target, is_read_only=True):
    """bubblewrap would create the parents for root alone."""
    parents = [word for parent in reversed(Path(target).parents[:-1]) for word in ("--dir", str(parent))]
    return [*parents, "--ro-bind" if is_read_only else "--bind", str(source), target]
