"""The examples for the KPL, the KCL and Lambda in `docs/kinesis.md`, as they are written."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from test_scene import SECONDS, scene_with_logs

PAGE = Path(__file__).parents[4] / "docs/kinesis.md"


def test_examples():
    section = PAGE.read_text().split("## Libraries and functions")[1].split("\n## ")[0]
    blocks = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    broker, exports, create, produce, consume, handler, emulator, mapping = blocks
    for name, text in [("Produce.java", produce), ("Consume.java", consume), ("handler.py", handler)]:
        Path(name).write_text(text)

    programs = (sys.executable, os.environ["MILLRACE"], os.environ["EMULATOR"])
    os.environ["PATH"] = os.pathsep.join([*(str(Path(it).parent) for it in programs), os.environ["PATH"]])

    def shell(script):
        return ["bash", "-ec", exports + script]

    def run(script):
        return subprocess.run(shell(script), check=True, stdout=subprocess.PIPE, text=True, timeout=SECONDS).stdout

    def has_printed(name, text):
        return text in Path(f"{name}.log").read_text()

    def lags():
        [application] = json.loads(run("millrace group describe billing -o json"))
        return [shard["lag"] for shard in application["shards"]]

    with scene_with_logs(keys=0) as scene:
        scene.start("broker", shell(broker))
        scene.wait("the broker", lambda: has_printed("broker", "ready"))
        run(create)
        scene.start("consumer", shell("java Consume.java"))
        assert run("java Produce.java").startswith("shardId-")

        scene.start("emulator", shell(emulator))
        run(mapping)
        scene.wait("the function", lambda: has_printed("emulator", "got b'a tea'"))
        assert not has_printed("emulator", "a coffee")

        scene.wait("the KCL", lambda: has_printed("consumer", "a coffee\n") and has_printed("consumer", "a tea\n"))
        scene.wait("the checkpoints", lambda: lags() == [0, 0])
