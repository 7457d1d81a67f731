"""AWS's SDKs for Java, Go and JavaScript, sqs-consumer and Spring Cloud AWS. The programs check what they get."""

import pytest
from tests.aws.programs import program_environment
from tests.aws.secured import secured_broker
from tests.support.clients import toolchains
from tests.support.security.pki import PASSWORD

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

SUBJECTS = ("batches", "visibility", "fifo", "errors", "paging", "fanout")


def java_program(folder, main_class, jars):
    """The JVM gets a hosts file of its own, so that it can resolve no name of AWS."""
    hosts = folder / "hosts"
    hosts.write_text("127.0.0.1 localhost\n")
    command = toolchains.java_with(f"{main_class}.java", folder, f"{jars}/*")
    return [*command, f"-Djdk.net.hosts.file={hosts}", f"-Duser.home={folder}", main_class]


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    jars = toolchains.jars("aws-sdk", "2.59.7", ["software.amazon.awssdk:sqs", "software.amazon.awssdk:sns"])
    return java_program(tmp_path_factory.mktemp("classes"), "AwsSdk", jars)


@pytest.fixture(scope="module")
def go():
    return [str(toolchains.go_program("aws-sdk-go", "./aws"))]


@pytest.fixture(scope="module")
def javascript():
    return ["node", str(toolchains.node_programs("aws") / "sdk.js")]


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with secured_broker(tmp_path_factory.mktemp("secured")) as broker:
        yield broker


def run(command, environment):
    assert toolchains.run(command, timeout_s=300, env=environment).splitlines()[-1] == "done"


def trust(sdk, authority):
    """The variables that make an SDK accept the certificates of a private authority."""
    store = (
        f"-Djavax.net.ssl.trustStore={authority.pkcs12_file()} -Djavax.net.ssl.trustStorePassword={PASSWORD}"
    )
    return {
        "java": {"JAVA_TOOL_OPTIONS": store},
        "go": {"AWS_CA_BUNDLE": authority.file},
        "javascript": {"NODE_EXTRA_CA_CERTS": authority.file},
    }[sdk]


@pytest.mark.parametrize("sdk", ["java", "go", "javascript"])
def test_an_sdk_needs_only_the_endpoints(request, aws_broker, name, sdk):
    with program_environment(aws_broker.aws_endpoint_url) as environment:
        run([*request.getfixturevalue(sdk), name, *SUBJECTS], environment)


@pytest.mark.parametrize("sdk", ["java", "go", "javascript"])
def test_the_signatures_of_an_sdk_are_checked(request, secured, name, sdk):
    command = [*request.getfixturevalue(sdk), name]
    user = secured.user("all topic sqs.*", "all group sqs.*", "all topic sns.*")
    with program_environment(secured.url, user.key, user.secret) as environment:
        environment |= trust(sdk, secured.ca)
        run([*command, *SUBJECTS], environment)
        run([*command, "refused"], environment | {"AWS_SECRET_ACCESS_KEY": "wrong"})


@pytest.mark.parametrize("subject", ["consumerBatches", "consumerHeartbeats", "consumerFailures"])
def test_sqs_consumer(javascript, aws_broker, name, subject):
    with program_environment(aws_broker.aws_endpoint_url) as environment:
        run([*javascript, name, subject], environment)


def test_spring_cloud_aws_creates_its_queues_and_empties_them(aws_broker, sqs, name, tmp_path):
    starters = [f"io.awspring.cloud:spring-cloud-aws-starter-{service}" for service in ("sqs", "sns")]
    starters.append("org.springframework.boot:spring-boot-starter-jackson:4.0.7")
    spring = java_program(tmp_path, "SpringAws", toolchains.jars("spring-cloud-aws", "4.1.0", starters))
    with program_environment(aws_broker.aws_endpoint_url) as environment:
        run([*spring, name], environment)
    urls = sqs.list_queues(QueueNamePrefix=name)["QueueUrls"]
    assert len(urls) == 7
    counts = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
    for url in urls:
        attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=counts)["Attributes"]
        assert attributes == dict.fromkeys(counts, "0"), url
