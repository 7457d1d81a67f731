"""References to files and variables in the settings of the start."""

import pytest

from odradek.node.config import ConfigError, check_dynamic, load_config

_PACKAGE = "org.apache.kafka.common.config.provider"


@pytest.fixture
def load(tmp_path):
    """Loads settings in which DIR is a folder of secrets, with Kafka's three providers."""
    secrets = tmp_path / "secrets"
    secrets.mkdir()
    (secrets / "all.properties").write_bytes(
        b"\xef\xbb\xbfadmin = of-a-file\r\nshards=3\r\nnested=${env:PW}\r\n"
    )
    (secrets / "one").write_text("of-a-directory\n")
    (tmp_path / "secrets-not").mkdir()
    (tmp_path / "secrets-not" / "other").write_text("a=b")
    (secrets / "link").symlink_to(tmp_path / "secrets-not")
    providers = [
        "config.providers=file, dir,env,vault",
        f"config.providers.file.class={_PACKAGE}.FileConfigProvider",
        "config.providers.file.param.allowed.paths=/nowhere,DIR",
        f"config.providers.dir.class={_PACKAGE}.DirectoryConfigProvider",
        "config.providers.dir.param.allowed.paths=DIR",
        f"config.providers.env.class={_PACKAGE}.EnvVarConfigProvider",
        "config.providers.env.param.allowlist.pattern=PW[0-9]?",
        "config.providers.vault.class=acme.Vault",
    ]
    return lambda *settings: load_config(
        assignments=[one.replace("DIR", str(secrets)) for one in (*providers, *settings)],
        environ={"PW": "of-a-variable", "PWD": "/"},
    )


def test_references_are_filled_in_once_wherever_they_stand(load):
    loaded = load(
        "sasl.jaas.config=${file:DIR/all.properties:admin} ${dir:DIR:one} ${env:PW}",
        "listener.name.plaintext.ssl.key.password=${file:DIR/all.properties:nested}",
        "num.partitions=${file:DIR/all.properties:shards}",
        "ssl.keystore.password=written",
    )
    config = loaded.config
    assert config.value("sasl.jaas.config") == "of-a-file of-a-directory of-a-variable"
    assert config.security_of("PLAINTEXT").value("ssl.key.password") == "${env:PW}"
    assert config.num_partitions == 3
    assert {"sasl.jaas.config", "ssl.keystore.password"} & config.written().keys() == {
        "ssl.keystore.password"
    }


@pytest.mark.parametrize(
    ("reference", "why"),
    [
        ("${file:DIR/all.properties:nobody}", "all.properties has no line for nobody"),
        ("${file:DIR/missing:a}", "cannot read .*missing: No such file"),
        ("${file:DIR-not/other:a}", "is outside config.providers.file.param.allowed.paths"),
        ("${file:DIR/../secrets-not/other:a}", "is outside"),
        ("${dir:DIR/link:other}", "is outside"),
        ("${dir:DIR:../secrets-not/other}", "is not the name of a file"),
        ("${file:admin}", "takes a path and a key"),
        ("${env:PWD}", "PWD does not match config.providers.env.param.allowlist.pattern"),
        ("${env:PW2}", "the variable PW2 is not set"),
        ("${vault:a:b}", "config.providers.vault.class must be"),
    ],
)
def test_a_reference_without_a_value_stops_the_start(load, reference, why):
    with pytest.raises(ConfigError, match=f"in ssl.key.password has no value: .*{why}"):
        load(f"ssl.key.password={reference}")


def test_a_reference_to_no_provider_stays_with_a_warning(load):
    loaded = load("ssl.key.password=${other:a}")
    assert loaded.config.value("ssl.key.password") == "${other:a}"
    assert any(
        note.is_warning and "ssl.key.password is used as written" in note.text for note in loaded.notes
    )


def test_an_invalid_value_from_a_provider_is_not_shown(load):
    with pytest.raises(ConfigError, match=r"num.partitions=\(hidden\) is not valid"):
        load("num.partitions=${env:PW}")


def test_a_client_cannot_read_files_or_variables_through_a_setting(load):
    name = "listener.name.plaintext.ssl.keystore.type"
    for change in ((name, "${env:PW}"), ("config.providers.env.param.allowlist.pattern", ".*")):
        with pytest.raises(ConfigError, match="config providers work only at its start"):
            check_dynamic(*change, per_broker=True)
    assert load().config.with_dynamic({}, {name: "${env:PW}"}).value(name) == "${env:PW}"


def test_a_secret_in_latin_1_is_refused_with_the_name_of_its_file(load, tmp_path):
    (tmp_path / "secrets" / "old").write_bytes(b"# J\xfcrgen\ngood=secret\nbad=p\xe4ss\n")
    assert load("ssl.key.password=${file:DIR/old:good}").config.value("ssl.key.password") == "secret"
    for reference in "${file:DIR/old:bad}", "${dir:DIR:old}":
        with pytest.raises(ConfigError, match=r"has no value: .*/old.* is not UTF-8"):
            load(f"ssl.key.password={reference}")
