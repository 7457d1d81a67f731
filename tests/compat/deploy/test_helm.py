"""The Helm chart renders, refuses what cannot work, and its pods form real clusters."""

import json
import re
import shutil
import time

import pytest
from tests.compat.deploy.chart import (
    CHART,
    DOMAIN,
    PASSWORDS,
    SECURED,
    SERVICE,
    Pods,
    helm,
    pods_of,
    rendered,
    variables_of,
)
from tests.compat.deploy.compose import AMQP_ROUND_TRIP, why_not
from tests.support.waiting import wait_until

from odradek.node.config.properties import parse_properties

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

RECOVERY = ("ConfigMap", "odradek-recovery")
MONITORED = {"serviceMonitor": {"enabled": True}}
AMQP = {"amqp": {"enabled": True}}
TIERED = {
    "tieredStorage": {"url": "s3://records/$a", "secretName": "keys", "env": {"AWS_REGION": "eu-west-1"}}
}
SEPARATE = {"separateRoles": True}
ALONE = {"replicas": 1, "voters": 1, "settings": {"default.replication.factor": 1, "min.insync.replicas": 1}}
ZONES = {"serviceAccount": {"create": True}, "rack": {"nodeLabel": "topology.kubernetes.io/zone"}}

SCRAPE = """
import base64, ssl, sys, urllib.request as web
request = web.Request(sys.argv[1], headers={"Authorization": b"Basic " + base64.b64encode(sys.argv[2].encode())})
print(web.urlopen(request, context=ssl.create_default_context(cafile=sys.argv[3])).read().decode())
"""


def settings_of(pod):
    return parse_properties(variables_of("odradek-0", pod)["SERVER_PROPERTIES"])


def trial_of(objects):
    return objects["Job", "odradek-trial"]["spec"]["template"]


@pytest.fixture
def namespaces():
    if reason := why_not():
        pytest.skip(f"no namespaces for the pods: {reason}")


@pytest.mark.parametrize(
    "values",
    [{}, ALONE, SEPARATE | SECURED | MONITORED | ZONES | AMQP | TIERED],
    ids=["default", "alone", "all"],
)
def test_lint(values):
    done = helm("lint", "--strict", CHART, values=values)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize(
    ("values", "said"),
    [
        ({"replicaCount": 5}, "replicaCount"),
        ({"voters": 2}, "voters"),
        ({"replicas": 2}, "less than voters=3"),
        (SEPARATE | {"replicas": 2}, "default.replication.factor is more than replicas=2"),
        ({"auth": {"secretName": "passwords"}}, "needs tls.secretName"),
        ({"settings": {"listeners": "PLAINTEXT://:1"}}, "the chart decides listeners"),
        ({"settings": {"odradek.amqp.listener": ":5672"}}, "set amqp.enabled=true"),
        (SECURED | {"aws": {"enabled": True}}, "needs auth.tokenSecretKey"),
        ({"settings": {"odradek.aws.listener": ":9324"}}, "set aws.enabled=true"),
        ({"settings": {"odradek.remote.storage.url": "s3://records"}}, "set tieredStorage.url"),
        ({"tieredStorage": {"url": "/var/lib/store"}}, "tieredStorage"),
        ({"tieredStorage": {"secretName": "keys"}}, "need tieredStorage.url"),
        (SECURED | {"settings": {"super.users": "User:a"}}, "the chart decides super.users"),
        ({"settings": {"log": {"retention": {"hours": 1}}}}, "settings"),
        ({"rack": ZONES["rack"]}, "needs serviceAccount"),
        ({"serviceAccount": {"name": "mine", "annotations": {"a": "b"}}}, "annotations needs"),
        (ZONES | {"settings": {"broker.rack": "a"}}, "only one of"),
        ({"rack": {"names": ["a b"]}}, "names"),
        ({"recovery": {"odradek-0": {"lostDirectories": ["a b"]}}}, "lostDirectories"),
        ({"recovery": {"odradek-3": {"lostDirectories": ["a" * 22]}}}, "odradek-0 to odradek-2"),
        (SEPARATE | {"recovery": {"odradek-0": {"forceVotersAt": 1}}}, "voters are odradek-controller-0"),
        ({"recovery": {"odradek-0": {"forceVotersAt": 10**12}}}, "in the future"),
        ({"recovery": {f"odradek-{n}": {"forceVotersAt": 1} for n in (0, 1)}}, "each become a cluster"),
    ],
)
def test_values_that_cannot_work_are_refused(values, said):
    done = helm("template", "odradek", CHART, values=values)
    assert done.returncode != 0 and said in done.stderr


def test_the_secret_of_access_keys_is_read_from_the_secret_of_the_passwords():
    values = SECURED | {"auth": SECURED["auth"] | {"tokenSecretKey": "token.secret"}}
    setting = "delegation.token.secret.key"
    assert (
        settings_of(pods_of(rendered(values))["odradek-0"])[setting]
        == "${dir:/etc/odradek/users:token.secret}"
    )
    assert setting not in settings_of(pods_of(rendered(SECURED))["odradek-0"])


def test_the_brokers_and_the_trial_get_the_store_and_its_keys_but_no_controller():
    objects = rendered(SEPARATE | TIERED)
    pods = pods_of(objects)
    for pod in pods["odradek-0"], trial_of(objects):
        variables = variables_of("odradek-0", pod)
        assert variables["KAFKA_ODRADEK_REMOTE_STORAGE_URL"] == "s3://records/$a"
        assert variables["AWS_REGION"] == "eu-west-1"
        assert pod["spec"]["containers"][0]["envFrom"] == [{"secretRef": {"name": "keys"}}]
    without = pods_of(
        rendered(SEPARATE | {"tieredStorage": None})
    )  # as with --reuse-values from an earlier chart
    assert pods["odradek-controller-0"] == without["odradek-controller-0"]


def test_settings_reach_the_node_as_given_and_restart_the_pods():
    given = {
        "log.retention.bytes": 10 * 2**30,
        "auto.create.topics.enable": False,
        "broker.rack": 'a\\b "ü" <\nc=d $$ $(POD_NAME) ${a}"',
    }
    objects = rendered({"settings": given})
    found = settings_of(pods_of(objects)["odradek-0"])
    assert [found[name] for name in given] == ["10737418240", "false", given["broker.rack"]]
    assert pods_of(objects)["odradek-0"] != pods_of(rendered({}))["odradek-0"]


@pytest.mark.parametrize("values", [{}, SEPARATE | ZONES], ids=["default", "separate"])
def test_new_settings_change_nothing_that_a_running_pod_reads(values):
    old = rendered(values)
    new = rendered(values | SECURED | AMQP | {"settings": {"num.partitions": "three"}})
    assert old[RECOVERY]["data"] == new[RECOVERY]["data"] == {}
    for name, pod in pods_of(old).items():
        mounted = [one["configMap"]["name"] for one in pod["spec"]["volumes"] if "configMap" in one]
        assert mounted == ["odradek-recovery"]
        assert "num.partitions" not in settings_of(pod)
        assert settings_of(pods_of(new)[name])["num.partitions"] == "three"


def test_a_deleted_broker_serves_until_the_service_has_dropped_it():
    pods = pods_of(rendered(SEPARATE))
    broker = pods["odradek-0"]["spec"]
    program, seconds = broker["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
    assert program == "sleep"
    assert 0 < int(seconds) <= broker["terminationGracePeriodSeconds"] - 60
    assert "lifecycle" not in pods["odradek-controller-0"]["spec"]["containers"][0]


def test_the_trial_start_comes_before_an_upgrade_and_is_no_node_of_the_cluster():
    objects = rendered(SECURED | ZONES | {"trialStart": None})  # as with --reuse-values from an earlier chart
    assert objects["Job", "odradek-trial"]["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"
    trial = trial_of(objects)
    assert settings_of(trial) == settings_of(pods_of(objects)["odradek-0"])
    assert "serviceAccountName" not in trial["spec"], "the upgrade creates the account only afterwards"
    selector = objects["Service", "odradek-nodes"]["spec"]["selector"]
    assert not selector.items() <= trial["metadata"]["labels"].items()
    assert ("Job", "odradek-trial") not in rendered({"trialStart": False})


@pytest.mark.usefixtures("namespaces")
@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({}, None),
        ({"num.partitions": "three"}, "num.partitions=three is not valid"),
        ({"ssl.cipher.suites": "NO_SUCH_SUITE"}, "ssl.cipher.suites"),
    ],
    ids=["valid", "mistyped", "refused-by-a-listener"],
)
def test_the_trial_start_fails_if_a_node_would_not_start(settings, said, tmp_path):
    objects = rendered(SEPARATE | SECURED | AMQP | {"settings": settings})
    with Pods(["odradek-0"], tmp_path) as pods:
        code = pods.run_job("odradek-0", trial_of(objects))
        assert code == (1 if said else 0)
        assert (said or "") in pods.log("odradek-0")


@pytest.mark.usefixtures("namespaces")
def test_the_trial_start_fails_for_a_misspelled_name(tmp_path):
    objects = rendered({"settings": {"log.retention.huors": 24}})
    with Pods(["odradek-0"], tmp_path) as pods:
        assert pods.run_job("odradek-0", trial_of(objects)) == 1
        assert "did you mean log.retention.hours?" in pods.log("odradek-0")


def test_without_passwords_only_the_charts_pods_and_named_clients_are_admitted():
    def is_admitted(labels):
        return any(peer["podSelector"]["matchLabels"].items() <= labels.items() for peer in clients["from"])

    billing = {"podSelector": {"matchLabels": {"app": "billing"}}}
    backup = {"backup": {"run": "create", "location": "s3://backups/a"}}
    objects = rendered(SEPARATE | MONITORED | backup | {"networkPolicy": {"clients": [billing]}})
    policy = objects["NetworkPolicy", "odradek"]["spec"]
    clients, prometheus = policy["ingress"]
    for pod in pods_of(objects).values():
        assert policy["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
        assert is_admitted(pod["metadata"]["labels"])
    assert is_admitted(objects["Deployment", "odradek-backup"]["spec"]["template"]["metadata"]["labels"])
    assert is_admitted({"odradek-client": "true"}) and is_admitted({"app": "billing"})
    assert not is_admitted({"app": "other"})
    assert prometheus["ports"] == [{"port": 9644}]
    assert rendered({"networkPolicy": None}) == rendered({})  # as with --reuse-values from an earlier chart
    assert ("NetworkPolicy", "odradek") in rendered({"tls": SECURED["tls"]})
    assert ("NetworkPolicy", "odradek") not in rendered(SECURED)


@pytest.mark.parametrize(("value", "kind"), [("configMapName", "configMap"), ("secretName", "secret")])
def test_only_the_brokers_mount_the_definitions(value, kind):
    assert rendered({"definitions": None}) == rendered({})  # as with --reuse-values from an earlier chart
    objects = rendered(SEPARATE | {"definitions": {value: "of-the-shop"}})
    pod = pods_of(objects)["odradek-0"]
    (volume,) = (one for one in pod["spec"]["volumes"] if one["name"] == "definitions")
    (mount,) = (one for one in pod["spec"]["containers"][0]["volumeMounts"] if one["name"] == "definitions")
    assert "of-the-shop" in volume[kind].values()
    assert variables_of("odradek-0", pod)["KAFKA_ODRADEK_DEFINITIONS"] == mount["mountPath"]
    assert "definitions" not in str(objects["StatefulSet", "odradek-controller"]).lower()


def test_aws_is_off_by_default_and_else_a_secured_port_of_the_brokers_and_the_service():
    assert "9324" not in str(rendered(SEPARATE | SECURED))
    assert rendered({"aws": None}) == rendered({})
    auth = SECURED["auth"] | {"tokenSecretKey": "token.secret"}
    objects = rendered(SEPARATE | SECURED | {"aws": {"enabled": True}, "auth": auth})
    ports = objects["Service", "odradek"]["spec"]["ports"]
    assert {"name": "aws", "port": 9324, "targetPort": "aws"} in ports
    pod = pods_of(objects)["odradek-0"]
    assert variables_of("odradek-0", pod)["KAFKA_ODRADEK_AWS_LISTENER"] == "0.0.0.0:9324"
    assert "AWS:SASL_SSL" in str(objects)
    assert "9324" not in str(objects["StatefulSet", "odradek-controller"])


def test_amqp_is_off_by_default_and_else_a_port_of_the_brokers_and_the_service():
    assert "amqp" not in str(rendered(SEPARATE | SECURED)).lower()
    assert rendered({"amqp": None}) == rendered({})  # as with --reuse-values from an earlier chart
    objects = rendered(SEPARATE | AMQP)
    assert {"name": "amqp", "port": 5672, "targetPort": "amqp"} in objects["Service", "odradek"]["spec"][
        "ports"
    ]
    (broker,) = pods_of(objects)["odradek-0"]["spec"]["containers"]
    assert {"name": "amqp", "containerPort": 5672} in broker["ports"]
    assert "5672" not in str(objects["StatefulSet", "odradek-controller"])


@pytest.mark.usefixtures("namespaces")
@pytest.mark.parametrize("values", [{}, {"tls": SECURED["tls"]}, SECURED], ids=["plain", "tls", "secured"])
def test_amqp_has_the_security_of_the_other_clients(values, tmp_path):
    objects = rendered(ALONE | AMQP | values)
    with Pods(["odradek-0"], tmp_path) as pods:

        def round_trip(password):
            url = f"{'amqps' if values else 'amqp'}://{SERVICE}:5672"
            arguments = "/etc/odradek/tls/ca.pem", "admin", password, url
            done = pods.inside("odradek-0", "python", "-c", AMQP_ROUND_TRIP, *arguments)
            return done.stdout or done.stderr

        pods.run("odradek-0", pods_of(objects)["odradek-0"], objects[RECOVERY])
        pods.await_ready(["odradek-0"])
        assert round_trip(PASSWORDS["admin"]) == "hello\n"
        assert ("ACCESS_REFUSED" if "auth" in values else "hello") in round_trip("wrong")


@pytest.mark.parametrize("more", [[], ["a.test", "b.test"]])
def test_the_console_knows_the_names_of_the_service(more):
    objects = rendered({"settings": {"odradek.http.hosts": ",".join(more)}} if more else {})
    found = settings_of(pods_of(objects)["odradek-0"])
    assert found["odradek.http.hosts"].split(",") == ["odradek", "odradek.shop.svc", SERVICE, *more]


@pytest.mark.parametrize("values", [{}, SEPARATE | SECURED | MONITORED], ids=["default", "all"])
def test_scaling_changes_nothing_but_the_number_of_pods(values):
    three, five = rendered(values), rendered(values | {"replicas": 5})
    three["StatefulSet", "odradek"]["spec"]["replicas"] = 5
    assert three == five


@pytest.mark.usefixtures("namespaces")
@pytest.mark.parametrize(
    "values",
    [SECURED, SEPARATE, SEPARATE | SECURED],
    ids=["combined-secured", "separate", "separate-secured"],
)
def test_a_cluster_starts_grows_to_five_brokers_and_shrinks(values, tmp_path):
    objects = rendered(values | MONITORED | {"replicas": 5})
    templates, added = pods_of(objects), ["odradek-3", "odradek-4"]
    first = [name for name in templates if name not in added]
    with Pods(templates, tmp_path) as pods:

        def run(names):
            for name in names:
                pods.run(name, templates[name], objects[RECOVERY])

        def holders():
            rows = json.loads(pods.odradek("cluster", "partitions", "orders", "-o", "json"))
            assert {len(row["replicas"]) for row in rows} == {3}
            return {node for row in rows for node in row["replicas"]}

        run(first[:1])  # without a quorum it lives, and is not ready
        wait_until(lambda: pods.passes(first[0], "livenessProbe"), 60, "the first pod lives")
        assert not pods.passes(first[0], "readinessProbe")
        run(first[1:])
        pods.await_ready(first)
        pods.start_writer(is_secured="auth" in values)
        voters = voters_of(pods)
        assert voters == ([900, 901, 902] if "separateRoles" in values else [0, 1, 2])
        run(added)
        pods.await_ready(added)
        pods.odradek("cluster", "rebalance", "--yes")
        assert (holders(), voters_of(pods)) == ({0, 1, 2, 3, 4}, voters)
        if "auth" in values:
            assert_monitors_get_series(pods, objects, templates)
        pods.odradek("cluster", "decommission", "3", "4", "--yes")
        assert (holders(), voters_of(pods)) == ({0, 1, 2}, voters)
        pods.assert_nothing_is_lost()


def voters_of(pods):
    return sorted(
        one["node"] for one in json.loads(pods.odradek("cluster", "quorum", "-o", "json"))["voters"]
    )


def assert_monitors_get_series(pods, objects, names):
    pods.odradek("acl", "add", "prometheus", "--operation", "describe", "--cluster")

    def has(monitor, host, series, password=PASSWORDS["prometheus"]):
        (endpoint,) = objects["ServiceMonitor", monitor]["spec"]["endpoints"]
        url = f"{endpoint['scheme']}://{host}:9644{endpoint['path']}"
        arguments = (url, f"prometheus:{password}", "/etc/odradek/tls/ca.pem")
        return series in pods.inside("odradek-0", "python", "-c", SCRAPE, *arguments).stdout

    wait_until(lambda: has("odradek-cluster", SERVICE, "kafka_brokers 5"), 30, "the cluster's series")
    for name in names:
        assert has("odradek-node", f"{name}.{DOMAIN}", "odradek_node_ready 1"), name
        assert not has("odradek-node", f"{name}.{DOMAIN}", "odradek_node_ready", password="wrong"), name


@pytest.mark.usefixtures("namespaces")
def test_a_replaced_pod_is_not_ready_before_its_replicas_are_in_sync(tmp_path):
    objects = rendered({})
    templates = pods_of(objects)
    with Pods(templates, tmp_path) as pods:
        for name, template in templates.items():
            pods.run(name, template, objects[RECOVERY])
        pods.await_ready(templates)
        pods.odradek(
            "topic", "create", "orders", "-p", "1", "-c", "follower.replication.throttled.replicas=*"
        )
        pods.odradek("config", "set", "node:2", "follower.replication.throttled.rate=1000")
        pods.stop("odradek-2")
        write = (
            "for _ in 1 2 3 4 5 6 7 8; do head -c 500000 /dev/urandom | base64 | odradek produce orders; done"
        )
        assert pods.inside("odradek-0", "sh", "-ec", write).returncode == 0
        pods.run("odradek-2", templates["odradek-2"], objects[RECOVERY])
        wait_until(lambda: pods.passes("odradek-2", "readinessProbe"), 60, "the node serves")
        assert not pods.is_ready("odradek-2")
        pods.odradek("config", "delete", "node:2", "follower.replication.throttled.rate")
        pods.await_ready(["odradek-2"])
        pods.odradek("cluster", "health", "--without", "1")


@pytest.mark.usefixtures("namespaces")
def test_one_node_with_tls_alone(tmp_path):
    objects = rendered(ALONE | {"tls": SECURED["tls"]})
    with Pods(["odradek-0"], tmp_path) as pods:
        pods.run("odradek-0", pods_of(objects)["odradek-0"], objects[RECOVERY])
        pods.await_ready(["odradek-0"])
        assert "created" in pods.odradek("topic", "create", "orders")
        assert pods.inside("odradek-0", "odradek", "topic", "list", "--no-tls").returncode != 0


@pytest.mark.usefixtures("namespaces")
def test_pods_recover_from_lost_volumes_and_forgotten_values_do_nothing(tmp_path):
    racks, recovery = {"rack": {"names": ["a", "b"]}}, {}
    templates = pods_of(rendered(racks))
    first, second, third = templates
    with Pods(templates, tmp_path) as pods:

        def run(*names):
            objects = rendered(racks | {"recovery": recovery})
            assert pods_of(objects) == templates, "no other pod restarts"
            for name in names:
                pods.run(name, templates[name], objects[RECOVERY])

        def lose(name):
            pods.kill(name)
            shutil.rmtree(tmp_path / name / "data")

        def logged(name, pattern):
            return wait_until(lambda: re.search(pattern, pods.log(name)), 90, lambda: pods.log(name))

        run(*templates)
        pods.await_ready(templates)
        assert [one["rack"] for one in json.loads(pods.odradek("cluster", "-o", "json"))["nodes"]] == list(
            "aba"
        )
        pods.odradek("topic", "create", "scratch", "-p", "1", "-r", "1")
        pods.odradek("cluster", "reassign", "scratch/0:2", "--wait")
        write = "echo lost | odradek produce scratch; echo kept | odradek produce orders"
        assert pods.inside(first, "sh", "-ec", write).returncode == 0

        lose(second)
        lose(third)
        for age_s in 7200, 0:
            pods.kill(first)
            recovery[first] = {"forceVotersAt": int(time.time()) - age_s}
            run(first)
            logged(first, "older than an hour" if age_s else "continues without node 1, 2")
        run(second, third)
        recovery[third] = {"lostDirectories": [logged(third, r"--lost-directory.([\w-]+)")[1]]}
        pods.kill(third)
        run(third)
        pods.await_ready(templates)
        assert voters_of(pods) == [0]
        pods.odradek("cluster", "voters", "add", "1", "2", "--yes")

        for end, reason in (pods.stop, "has used it"), (lose, "has no metadata"), (pods.stop, "has used it"):
            end(first)
            run(first)
            logged(first, reason)
            pods.await_ready(templates)
            assert voters_of(pods) == [0, 1, 2]
        assert pods.odradek("consume", "orders", "-e") == "kept\n"
