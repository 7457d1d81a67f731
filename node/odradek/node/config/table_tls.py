"""Broker settings: TLS.

Facts only, of Kafka 4.4.0 (KafkaConfig), in the notation of `definitions`.
"""

from __future__ import annotations

ROWS: tuple[tuple[str, str, str | None, str, str, str], ...] = (
    ("security.providers", "STRING", None, "", "lr~", ""),
    ("ssl.allow.dn.changes", "BOOLEAN", "false", "", "lr~", ""),
    ("ssl.allow.san.changes", "BOOLEAN", "false", "", "lr~", ""),
    ("ssl.cipher.suites", "LIST", "", "", "mb~", ""),
    ("ssl.client.auth", "STRING", "none", "required|requested|none", "mb!", ""),
    ("ssl.enabled.protocols", "LIST", "TLSv1.2,TLSv1.3", "", "mb~", ""),
    ("ssl.endpoint.identification.algorithm", "STRING", "https", "", "lb~", ""),
    ("ssl.engine.factory.class", "CLASS", None, "", "lb~", ""),
    ("ssl.key.password", "PASSWORD", None, "", "mb~", ""),
    ("ssl.keymanager.algorithm", "STRING", "SunX509", "", "mb~", ""),
    ("ssl.keystore.certificate.chain", "PASSWORD", None, "", "mb~", ""),
    ("ssl.keystore.key", "PASSWORD", None, "", "mb~", ""),
    ("ssl.keystore.location", "STRING", None, "", "mb~", ""),
    ("ssl.keystore.password", "PASSWORD", None, "", "mb~", ""),
    ("ssl.keystore.type", "STRING", "JKS", "", "mb~", ""),
    ("ssl.principal.mapping.rules", "STRING", "DEFAULT", "", "lr~", ""),
    ("ssl.protocol", "STRING", "TLSv1.3", "", "mb~", ""),
    ("ssl.provider", "STRING", None, "", "mb~", ""),
    ("ssl.secure.random.implementation", "STRING", None, "", "lb~", ""),
    ("ssl.trustmanager.algorithm", "STRING", "PKIX", "", "mb~", ""),
    ("ssl.truststore.certificates", "PASSWORD", None, "", "mb~", ""),
    ("ssl.truststore.location", "STRING", None, "", "mb~", ""),
    ("ssl.truststore.password", "PASSWORD", None, "", "mb~", ""),
    ("ssl.truststore.type", "STRING", "JKS", "", "mb~", ""),
)  # fmt: skip
