"""The chart in Kubernetes' own API server and controllers. The test stands in for the scheduler and the kubelet."""

import contextlib
import json
import secrets
import shutil
import ssl
import subprocess
import sys
import urllib.error
import urllib.request

import pytest
from tests.compat.deploy.chart import CHART, SECURED, Pods, helm
from tests.compat.deploy.compose import why_not
from tests.support.processes.earlier_code import unpack_commit
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.node.cli import main

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

CONFIG_MAPS = "/api/v1/namespaces/shop/configmaps"
PODS = "/api/v1/namespaces/shop/pods"


class Api:
    """A client of the API server."""

    def __init__(self, folder, port):
        self.url, self.token = f"https://{HOST}:{port}", secrets.token_hex()
        self._context = ssl.create_default_context(cafile=folder / "ca.pem")
        self.kubeconfig = str(folder / "kubeconfig")
        config = {
            "clusters": [
                {"name": "a", "cluster": {"server": self.url, "certificate-authority": f"{folder}/ca.pem"}}
            ],
            "users": [{"name": "a", "user": {"token": self.token}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        }
        (folder / "kubeconfig").write_text(json.dumps(config | {"current-context": "a"}))

    def ask(self, path, method="GET", body=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        request = urllib.request.Request(
            self.url + path, body and json.dumps(body).encode(), headers, method=method
        )
        with urllib.request.urlopen(request, context=self._context, timeout=30) as answer:
            return json.load(answer)

    def answers(self):
        with contextlib.suppress(OSError):
            return self.ask("/api/v1/namespaces/default")
        return None

    def upgrade(self, values, *options, chart=CHART):
        # Nothing here runs a Job. test_helm runs the trial start.
        arguments = ("upgrade", "--install", "odradek", chart, "--no-hooks", *options)
        return helm(*arguments, values=values, kubeconfig=self.kubeconfig)


@pytest.fixture
def api(tmp_path):
    """An API server with a namespace that admits only pods of the strictest security standard."""
    if not all(map(shutil.which, ("etcd", "kube-apiserver", "kube-controller-manager"))):
        pytest.skip("no Kubernetes: conda-forge has etcd and kubernetes-server")
    folder = tmp_path / "kubernetes"
    main(["make-secrets", str(folder), "server"])
    store, peers, port = f"http://{HOST}:{free_port()}", f"http://{HOST}:{free_port()}", free_port()
    found = Api(folder, port)
    (folder / "tokens").write_text(f"{found.token},admin,1,system:masters\n")
    with contextlib.ExitStack() as stack:

        def start(command):
            log = stack.enter_context((folder / f"{command.split()[0]}.log").open("wb"))
            process = stack.enter_context(
                subprocess.Popen(command.split(), cwd=folder, stdout=log, stderr=log)
            )
            stack.callback(process.kill)

        start(f"etcd --listen-client-urls={store} --advertise-client-urls={store} --listen-peer-urls={peers}")
        start(f"""kube-apiserver --etcd-servers={store} --bind-address={HOST} --advertise-address={HOST}
            --secure-port={port} --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24
            --token-auth-file=tokens --authorization-mode=RBAC
            --tls-cert-file=server.pem --tls-private-key-file=server.pem --service-account-issuer={found.url}
            --service-account-key-file=server.pem --service-account-signing-key-file=server.pem""")
        wait_until(found.answers, 60, lambda: (folder / "kube-apiserver.log").read_text()[-2000:])
        start(f"""kube-controller-manager --kubeconfig={found.kubeconfig} --secure-port=0 --leader-elect=false
            --controllers=statefulset,serviceaccount,disruption""")
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        found.ask("/api/v1/namespaces", "POST", {"metadata": {"name": "shop", "labels": labels}})
        yield found


class Kubelet:
    """Runs the pods that the API server has, and reports whether they are ready."""

    def __init__(self, api, pods):
        self._api, self._pods = api, pods
        self._uids, self._ready = {}, set()
        self.started = []

    def settle(self, count):
        """Works until the StatefulSet has `count` pods that are ready and up to date."""

        def is_settled():
            self._step()
            found = self._api.ask("/apis/apps/v1/namespaces/shop/statefulsets/odradek")
            status = found["status"]
            is_seen = status.get("observedGeneration") == found["metadata"]["generation"]
            return is_seen and status.get("readyReplicas") == status.get("updatedReplicas") == count

        self.started.clear()
        wait_until(is_settled, 300, f"{count} pods")

    def _step(self):
        for pod in self._api.ask(PODS)["items"]:
            name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
            if self._uids.get(name) != uid:
                if name in self._uids:
                    assert self._ready.issuperset(self._uids.values()), "two pods are down"
                    self._pods.stop(name)
                self._pods.run(name, pod, self._api.ask(f"{CONFIG_MAPS}/odradek-recovery"))
                self._uids[name] = uid
                self.started.append(name)
            elif uid not in self._ready and self._pods.is_ready(name):
                status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
                self._api.ask(f"{PODS}/{name}/status", "PATCH", {"status": status})
                self._ready.add(uid)


def test_install_scale_and_update_under_a_writer(api, tmp_path):
    if reason := why_not():
        pytest.skip(f"no namespaces for the pods: {reason}")
    names = [f"odradek-{number}" for number in range(5)]
    with Pods(names, tmp_path) as pods:
        kubelet = Kubelet(api, pods)

        def upgrade(values):
            done = api.upgrade(SECURED | values)
            assert done.returncode == 0, done.stderr
            kubelet.settle(values["replicas"])
            return kubelet.started

        assert sorted(upgrade({"replicas": 3})) == names[:3]
        pods.start_writer(is_secured=True)
        assert sorted(upgrade({"replicas": 5})) == names[3:]
        pods.odradek("cluster", "rebalance", "--yes")
        assert upgrade({"replicas": 5, "voters": 5}) == names[::-1]
        pods.odradek("cluster", "voters", "add", "3", "4", "--yes")
        assert len(json.loads(pods.odradek("cluster", "quorum", "-o", "json"))["voters"]) == 5
        pods.assert_nothing_is_lost()

        def evict(name):
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            api.ask(f"{PODS}/{name}/eviction", "POST", eviction)

        evict("odradek-1")
        with pytest.raises(urllib.error.HTTPError, match="429"):
            evict("odradek-2")


def test_separate_roles_are_admitted_and_changes_that_break_a_cluster_are_refused(api):
    values = {"separateRoles": True, "antiAffinity": {"mode": "preferred"}, "storage": {"className": "fast"}}
    done = api.upgrade(values)
    assert (done.returncode, done.stderr) == (0, "")
    wait_until(lambda: len(api.ask(PODS)["items"]) == 6, 60, "six pods")
    for change, said in (
        ({"separateRoles": False}, "separateRoles cannot be changed"),
        ({"voters": 1}, "voters cannot be lowered from 3"),
        (SECURED, "with and without TLS"),
    ):
        assert said in api.upgrade(values | change).stderr
    assert api.upgrade(values | SECURED | {"updateStrategy": "OnDelete"}).returncode == 0


def test_the_values_of_the_first_chart_are_reused_and_take_the_new_ones(api, tmp_path):
    unpack_commit("57c23cc9", tmp_path)
    assert api.upgrade(SECURED, chart=str(tmp_path / "deploy" / "helm")).returncode == 0

    def reuse(assignments):
        done = api.upgrade({}, "--reuse-values", "--set", assignments)
        assert done.returncode == 0, done.stderr
        pod = api.ask("/apis/apps/v1/namespaces/shop/statefulsets/odradek")["spec"]["template"]["spec"]
        files = api.ask(f"{CONFIG_MAPS}/odradek-recovery").get("data", {})
        return pod.get("serviceAccountName"), files.get("odradek-0.force-voters-at")

    assert reuse("replicas=3") == (None, None)
    assert reuse("recovery.odradek-0.forceVotersAt=1700000000") == (None, "1700000000")
    assert reuse("serviceAccount.create=true,rack.nodeLabel=zone") == ("odradek", "1700000000")
    assert reuse("recovery.odradek-0.forceVotersAt=0") == ("odradek", None)


def test_the_checks_hold_in_an_upgrade_from_the_chart_of_0_4_0(api, tmp_path):
    unpack_commit("7fc65c85", tmp_path)
    assert api.upgrade({}, chart=str(tmp_path / "deploy" / "helm")).returncode == 0
    assert "voters cannot be lowered from 3" in api.upgrade({"voters": 1}).stderr
    assert api.upgrade({}).returncode == 0
    assert [one["metadata"]["name"] for one in api.ask(CONFIG_MAPS)["items"]] == ["odradek-recovery"]


def test_a_pod_reads_its_rack_from_its_machine_with_its_own_account(api, tmp_path):
    done = api.upgrade({"serviceAccount": {"create": True}, "rack": {"nodeLabel": "zone"}})
    assert (done.returncode, done.stderr) == (0, "")
    wait_until(lambda: len(api.ask(PODS)["items"]) == 3, 60, "three pods")
    pod = api.ask(PODS)["items"][0]["spec"]
    (init,) = pod["initContainers"]
    for name, labels in ("placed", {"zone": "north"}), ("bare", {}):
        api.ask("/api/v1/nodes", "POST", {"metadata": {"name": name, "labels": labels}})
    shutil.copy(tmp_path / "kubernetes" / "ca.pem", tmp_path / "ca.crt")
    variables = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": api.url.rpartition(":")[2]}

    def error_on(machine, account=pod["serviceAccountName"]):
        granted = api.ask(f"/api/v1/namespaces/shop/serviceaccounts/{account}/token", "POST", {"spec": {}})
        (tmp_path / "token").write_text(granted["status"]["token"])
        here = {"$(MACHINE)": machine, "/etc/odradek/account": tmp_path, "/tmp/rack": tmp_path / "rack"}
        command = [sys.executable, *init["command"][1:], *(here.get(one, one) for one in init["args"])]
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60).stderr

    assert "has no label zone" in error_on("bare")
    assert "forbidden" in error_on("placed", "default")
    assert (error_on("placed"), (tmp_path / "rack").read_text()) == ("", "north")
