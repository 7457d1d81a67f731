"""Renders deploy/helm, and runs its pods as the services of a compose file, in place of a kubelet and DNS.

The release is called `odradek`, and its namespace `shop`."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
import yaml
from tests.compat.deploy.compose import Compose
from tests.support.places import ROOT
from tests.support.waiting import wait_until

from odradek.node.cli import main

CHART = str(ROOT / "deploy" / "helm")
SERVICE = "odradek.shop.svc.cluster.local"
DOMAIN = "odradek-nodes.shop.svc.cluster.local"
PASSWORDS = {"admin": "a,b]c=$d\\e f", "prometheus": "scrapes", "backup": "saves"}
SECURED = {"tls": {"secretName": "certificate"}, "auth": {"secretName": "passwords", "users": ["prometheus"]}}

_PROBE = "import ssl, sys, urllib.request as web; web.urlopen(sys.argv[1], context=ssl._create_unverified_context())"
_WRITER = """
import itertools, json, signal, sys, time
from confluent_kafka import Producer
producer, ending, errors = Producer(json.loads(sys.argv[1]) | {"enable.idempotence": True}), [], []
signal.signal(signal.SIGTERM, lambda *_: ending.append(True))
for count in itertools.count(1):
    producer.produce("orders", str(count), str(count), on_delivery=lambda error, _: error and errors.append(error))
    producer.poll(0)
    time.sleep(0.01)
    if ending:
        break
assert producer.flush(60) == 0 and not errors, errors
print("acknowledged", count)
"""


def helm(
    *arguments: str, values: dict | None = None, kubeconfig: str = os.devnull
) -> subprocess.CompletedProcess:
    if shutil.which("helm") is None:
        pytest.skip("helm is not installed: conda-forge has it as kubernetes-helm")
    with tempfile.TemporaryDirectory() as home:
        return subprocess.run(
            ["helm", *arguments, "--namespace=shop", "--values=-"],
            input=json.dumps(values or {}),
            env={"PATH": os.environ["PATH"], "HOME": home, "KUBECONFIG": kubeconfig},
            capture_output=True,
            text=True,
            timeout=100,
        )


def rendered(values: dict) -> dict[tuple[str, str], dict]:
    """The objects by kind and name."""
    done = helm("template", "odradek", CHART, values=values)
    assert done.returncode == 0, done.stderr
    return {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(done.stdout) if one}


def pods_of(objects: dict) -> dict[str, dict]:
    """The template of each pod, by its name."""
    return {
        f"{name}-{number}": one["spec"]["template"]
        for (kind, name), one in objects.items()
        if kind == "StatefulSet"
        for number in range(one["spec"]["replicas"])
    }


def make_secrets(folder: Path) -> dict[str, dict[str, str]]:
    """The entries of the secrets of `SECURED`, made as the chart's README says."""
    main(["make-secrets", str(folder), f"node,{SERVICE},*.{DOMAIN}"])
    files = {"tls-combined.pem": "node.pem", "ca.crt": "ca.pem"}
    return {
        "certificate": {key: (folder / name).read_text() for key, name in files.items()},
        "passwords": PASSWORDS,
    }


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces `$(NAME)` and `$$` as the kubelet does in a container's command and variables."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda at: variables.get(at[1], at[0]) if at[1] else "$", text)


def variables_of(name: str, pod: dict) -> dict[str, str]:
    variables: dict[str, str] = {}
    for one in pod["spec"]["containers"][0]["env"]:
        if "valueFrom" in one:
            assert one["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.name"
        variables[one["name"]] = expand(one.get("value", name), variables)
    return variables


def service_of(name: str, pod: dict, data: dict[str, dict[str, str]], folder: Path) -> dict:
    """Writes the volumes of a pod into `folder`. `data` has the entries of config maps and secrets, by their names."""
    (container,) = pod["spec"]["containers"]
    variables = variables_of(name, pod)
    # All services share the machine's /tmp.
    command = [part.replace("/tmp/", f"{folder / name}/tmp/") for part in container["command"]]
    for mount in container["volumeMounts"]:
        (folder / name / mount["name"]).mkdir(parents=True, exist_ok=True)
    for volume in pod["spec"]["volumes"]:
        source = volume.get("configMap") or volume.get("secret") or {}
        entries = data[source.get("name") or source["secretName"]] if source else {}
        for item in source.get("items") or [{"key": key, "path": key} for key in entries]:
            (folder / name / volume["name"] / item["path"]).write_text(entries[item["key"]])
    return {
        "hostname": name,
        "entrypoint": [expand(part, variables) for part in command],
        "environment": variables,
        "volumes": [
            f"{folder / name / one['name']}:{one['mountPath']}:{'ro' if one.get('readOnly') else 'rw'}"
            for one in container["volumeMounts"]
            if one["mountPath"] != "/tmp"  # `folder` is there
        ],
    }


class Pods(Compose):
    """Has an address for each of `names`, and for a writer. The service for clients leads to the first broker."""

    def __init__(self, names, folder: Path) -> None:
        services = {name: {"aliases": [f"{name}.{DOMAIN}"]} for name in (*names, "writer")}
        services["odradek-0"]["aliases"].append(SERVICE)
        super().__init__(services, folder)
        self.secrets = make_secrets(folder / "secrets")
        self._pods: dict[str, dict] = {}

    def run(self, name: str, pod: dict, config_map: dict) -> None:
        self._pods[name] = pod
        data = self.secrets | {config_map["metadata"]["name"]: config_map.get("data", {})}
        self.services[name] = service_of(name, pod, data, self.folder)
        self.start(name)

    def run_job(self, name: str, pod: dict) -> int:
        """Runs a pod to its end, and returns its exit code. As in a container, its other processes end with it."""
        service = service_of(name, pod, self.secrets, self.folder)
        service["entrypoint"] = ["unshare", "--pid", "--kill-child", *service["entrypoint"]]
        self.services[name] = service
        return self.start(name).wait(90)

    def passes(self, name: str, probe: str) -> bool:
        assert self._running[name].poll() is None, f"{name} has ended"
        container = self._pods[name]["spec"]["containers"][0]
        get = container[probe]["httpGet"]
        (port,) = [one["containerPort"] for one in container["ports"] if one["name"] == get["port"]]
        url = f"{get['scheme'].lower()}://{self._addresses[name]}:{port}{get['path']}"
        return self.on_host("python", "-S", "-c", _PROBE, url).returncode == 0

    def is_ready(self, name: str) -> bool:
        return self.passes(name, "startupProbe") and self.passes(name, "readinessProbe")

    def await_ready(self, names) -> None:
        for name in names:
            wait_until(lambda name=name: self.is_ready(name), 90, f"{name} is ready")

    def odradek(self, *arguments: str) -> str:
        """`kubectl exec odradek-0 -- odradek ARGUMENTS`."""
        done = self.inside("odradek-0", "odradek", *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start_writer(self, *, is_secured: bool) -> None:
        """A Kafka client writes numbers to a new topic until `assert_nothing_is_lost`."""
        self.odradek("topic", "create", "orders", "--partitions", "10")
        settings = {"bootstrap.servers": f"{SERVICE}:9092"}
        if is_secured:
            settings |= {
                "security.protocol": "SASL_SSL",
                "ssl.ca.location": str(self.folder / "secrets" / "ca.pem"),
                "sasl.mechanism": "SCRAM-SHA-512",
                "sasl.username": "admin",
                "sasl.password": PASSWORDS["admin"],
            }
        self.services["writer"] = {"entrypoint": ["python", "-c", _WRITER, json.dumps(settings)]}
        self.start("writer")
        wait_until(lambda: self.odradek("consume", "orders", "-e") != "", 60, "the first record")

    def assert_nothing_is_lost(self) -> None:
        self.stop("writer")
        count = int(re.search(r"acknowledged (\d+)", self.log("writer"))[1])
        assert sorted(map(int, self.odradek("consume", "orders", "-e").split())) == list(range(1, count + 1))
