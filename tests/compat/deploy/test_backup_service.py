"""The compose files and the chart run `backup create --every`, and the chart runs `standby follow`."""

import json

import pytest
import yaml
from tests.compat.deploy.chart import CHART, SECURED, Pods, helm, pods_of, rendered, variables_of
from tests.compat.deploy.compose import Compose, why_not
from tests.support.places import ROOT
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

NAME = "odradek-backup"
RECOVERY = ("ConfigMap", "odradek-recovery")
ALONE = {"replicas": 1, "voters": 1, "settings": {"default.replication.factor": 1, "min.insync.replicas": 1}}
WITH_USER = SECURED | {"auth": {"secretName": "passwords", "users": ["backup"]}}
TO_BUCKET = {"run": "create", "location": "s3://backups/production"}


@pytest.fixture
def namespaces():
    if reason := why_not():
        pytest.skip(f"no namespaces for the services: {reason}")


def pod_of(objects):
    return objects["Deployment", NAME]["spec"]["template"]


@pytest.mark.parametrize(
    ("backup", "said"),
    [
        ({"run": "create"}, "exactly one of"),
        (TO_BUCKET | {"claimName": "backups"}, "exactly one of"),
        (TO_BUCKET | {"location": "/tmp/backups"}, "location"),
        (TO_BUCKET | {"location": "s3://key:secret@backups"}, "location"),
        (TO_BUCKET | {"every": "often"}, "every"),
        (TO_BUCKET | {"serviceAccount": {"name": "mine", "annotations": {"a": "b"}}}, "only one of"),
    ],
)
def test_values_that_cannot_work_are_refused(backup, said):
    done = helm("template", "odradek", CHART, values={"backup": backup})
    assert done.returncode != 0
    assert said in done.stderr


def test_the_pod_is_no_node_and_has_only_its_own_secrets():
    assert rendered({"backup": None}) == rendered({})  # as with --reuse-values from an earlier chart
    role = {"eks.amazonaws.com/role-arn": "arn"}
    backup = TO_BUCKET | {"secretName": "bucket", "env": {"AWS_REGION": "here"}}
    values = WITH_USER | {"backup": backup | {"serviceAccount": {"annotations": role}}}
    assert helm("lint", "--strict", CHART, values=values).returncode == 0
    objects = rendered(values)
    pod = pod_of(objects)
    assert pods_of(objects) == pods_of(rendered(WITH_USER)), "no node restarts"
    selector = objects["Service", "odradek-nodes"]["spec"]["selector"]
    assert not selector.items() <= pod["metadata"]["labels"].items()
    assert objects["ServiceAccount", pod["spec"]["serviceAccountName"]]["metadata"]["annotations"] == role
    secrets = [one["secret"] for one in pod["spec"]["volumes"] if "secret" in one]
    assert [item["key"] for one in secrets for item in one["items"]] == ["ca.crt", "backup"]
    assert pod["spec"]["containers"][0]["envFrom"] == [{"secretRef": {"name": "bucket"}}]
    assert variables_of(NAME, pod)["AWS_REGION"] == "here"


def start_site(pods, run, volume):
    """Start a secured node, and return the pod of `backup.run` and its location, with its volume in a folder."""
    objects = rendered(ALONE | WITH_USER | {"backup": {"run": run, "claimName": "backups", "every": "1s"}})
    pods.run("odradek-0", pods_of(objects)["odradek-0"], objects[RECOVERY])
    pods.await_ready(["odradek-0"])
    # The services share the machine's root folder, in which they must not make a mount point.
    pod = json.loads(json.dumps(pod_of(objects)).replace('"/backups', '"/var/lib/backups'))
    (pods.folder / NAME).mkdir()
    (pods.folder / NAME / "backups").symlink_to(volume)
    return pod, objects[RECOVERY]


@pytest.mark.usefixtures("namespaces")
def test_one_release_makes_backups_and_another_follows_and_is_promoted(tmp_path):
    for folder in "first", "second", "volume":
        (tmp_path / folder).mkdir()
    with Pods(["odradek-0", NAME], tmp_path / "first") as pods:
        pod = start_site(pods, "create", tmp_path / "volume")
        pods.odradek("acl", "add", "backup", "--operation", "alter", "--cluster")
        pods.odradek("acl", "add", "backup", "--operation", "read", "--topic", "*")
        assert pods.inside("odradek-0", "sh", "-ec", "echo kept | odradek produce orders").returncode == 0
        pods.run(NAME, *pod)
        wait_until(lambda: pods.log(NAME).count(": complete as of") > 1, 60, lambda: pods.log(NAME))
        assert "no longer watched" in pods.odradek("backup", "unwatch", "/var/lib/backups/data")
        pods.stop(NAME)
    with Pods(["odradek-0", NAME], tmp_path / "second") as pods:
        pods.run(NAME, *start_site(pods, "follow", tmp_path / "volume"))
        wait_until(lambda: "the standby has the records" in pods.log(NAME), 60, lambda: pods.log(NAME))
        found = json.loads(pods.inside(NAME, "odradek", "doctor", "--watch", "0", "-o", "json").stdout)
        assert not {one["check"] for one in found["findings"]} & {"restore", "standby"}
        done = pods.inside(NAME, "odradek", "standby", "promote", "/var/lib/backups/data")
        assert done.returncode == 0, done.stderr
        wait_until(lambda: "follows no more backups" in pods.log(NAME), 60, lambda: pods.log(NAME))
        assert pods.inside(NAME, "odradek", "consume", "orders", "-e").stdout == "kept\n"
        pods.stop(NAME)


@pytest.mark.usefixtures("namespaces")
@pytest.mark.parametrize("file", ["compose.yaml", "compose.secure.yaml"])
def test_the_profile_of_a_compose_file_makes_backups(file, tmp_path):
    with Compose(yaml.safe_load((ROOT / "deploy" / file).read_text())["services"], tmp_path) as cluster:
        cluster.up()
        cluster.start("backup")
        wait_until(lambda: ": complete as of" in cluster.log("backup"), 60, lambda: cluster.log("backup"))
        assert (
            cluster.inside("backup", "odradek", "backup", "verify", "/var/lib/odradek/backups").returncode
            == 0
        )
        cluster.stop("backup")
