"""Broker settings: TLS.

Facts only, of Kafka 4.4.0 (KafkaConfig), in the notation of `definitions`.
"""

from __future__ import annotations

ROWS: tuple[tuple[str, str, str | None, str, str, str], ...] = (
    ("security.providers", "STRING", None, "", "lr~", ""),
    ("ssl.allow.dn.changes", "BOOLEAN", "false", "", "lr+",
     "Whether a certificate that replaces another while the node runs may have another subject."),
    ("ssl.allow.san.changes", "BOOLEAN", "false", "", "lr+",
     "Whether a certificate that replaces another while the node runs may lack some of its alternative names."),
    ("ssl.cipher.suites", "LIST", "", "", "mb+", "The cipher suites that are allowed, by their IANA names."),
    ("ssl.client.auth", "STRING", "none", "required|requested|none", "mb+",
     "Whether clients must, or may, send a certificate."),
    ("ssl.enabled.protocols", "LIST", "TLSv1.2,TLSv1.3", "", "mb+", "The versions of TLS that are allowed."),
    ("ssl.endpoint.identification.algorithm", "STRING", "https", "", "lb+",
     "If empty, a node does not compare another node's certificate with its host name."),
    ("ssl.engine.factory.class", "CLASS", None, "", "lb!", ""),
    ("ssl.key.password", "PASSWORD", None, "", "mb+",
     "Decrypts the private key; the default is ssl.keystore.password."),
    ("ssl.keymanager.algorithm", "STRING", "SunX509", "", "mb~", ""),
    ("ssl.keystore.certificate.chain", "PASSWORD", None, "", "mb+",
     "The certificates for ssl.keystore.key, in PEM."),
    ("ssl.keystore.key", "PASSWORD", None, "", "mb+", "The private key in PEM, instead of a file."),
    ("ssl.keystore.location", "STRING", None, "", "mb+",
     "The file with the private key and its certificates."),
    ("ssl.keystore.password", "PASSWORD", None, "", "mb+", "Opens the key store."),
    ("ssl.keystore.type", "STRING", "JKS", "", "mb+", "JKS, PKCS12 or PEM."),
    ("ssl.principal.mapping.rules", "STRING", "DEFAULT", "", "lr+",
     "How the subject of a client's certificate becomes the name of its user."),
    ("ssl.protocol", "STRING", "TLSv1.3", "", "mb+",
     "The highest version of TLS, if ssl.enabled.protocols is empty."),
    ("ssl.provider", "STRING", None, "", "mb~", ""),
    ("ssl.secure.random.implementation", "STRING", None, "", "lb~", ""),
    ("ssl.trustmanager.algorithm", "STRING", "PKIX", "", "mb~", ""),
    ("ssl.truststore.certificates", "PASSWORD", None, "", "mb+",
     "The trusted certificates in PEM, instead of a file."),
    ("ssl.truststore.location", "STRING", None, "", "mb+",
     "The file with the trusted certificates; without it, that of -Djavax.net.ssl.trustStore or of the system."),
    ("ssl.truststore.password", "PASSWORD", None, "", "mb+", "Opens the trust store."),
    ("ssl.truststore.type", "STRING", "JKS", "", "mb+", "JKS, PKCS12 or PEM."),
)  # fmt: skip
