"""The broker settings for TLS."""

from odradek.node.config.row import NOT_APPLICABLE, ONLY_DEFAULT, PER_BROKER, SUPPORTED, Row

ROWS = (
    Row("security.providers", "STRING", None, "", NOT_APPLICABLE),
    Row("ssl.allow.dn.changes", "BOOLEAN", "false", "", SUPPORTED,
        doc="Whether a running node accepts a replacement for its certificate that has a different subject (the name"
        " of the certificate's owner)."),
    Row("ssl.allow.san.changes", "BOOLEAN", "false", "", SUPPORTED,
        doc="Whether a running node accepts a replacement for its certificate that lacks some of the old certificate's"
        " host names or addresses (subject alternative names)."),
    Row("ssl.cipher.suites", "LIST", "", "", SUPPORTED, PER_BROKER,
        doc="The cipher suites (sets of encryption algorithms) that TLS connections may use. Use their standard"
        " names, such as `TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384`. A list without `TLS_AES_256_GCM_SHA384` turns"
        " TLS 1.3 off."),
    Row("ssl.client.auth", "STRING", "none", "required|requested|none", SUPPORTED, PER_BROKER,
        doc="Whether a client's certificate is mandatory (`required`), optional (`requested`) or not asked for"
        " (`none`). A `SASL_SSL` listener ignores this setting, unless you write it as"
        " `listener.name.NAME.ssl.client.auth` with that listener's name. Client certificates need a trust store."),
    Row("ssl.enabled.protocols", "LIST", "TLSv1.2,TLSv1.3", "", SUPPORTED, PER_BROKER,
        doc="The versions of TLS that are allowed."),
    Row("ssl.endpoint.identification.algorithm", "STRING", "https", "", SUPPORTED, PER_BROKER,
        doc="With `https`, a node verifies the host name in another node's certificate. An empty value disables that"
        " check."),
    Row("ssl.engine.factory.class", "CLASS", None, "", ONLY_DEFAULT, PER_BROKER),
    Row("ssl.key.password", "PASSWORD", None, "", SUPPORTED, PER_BROKER,
        doc="Password of the private key. The default is ssl.keystore.password."),
    Row("ssl.keymanager.algorithm", "STRING", "SunX509", "", NOT_APPLICABLE, PER_BROKER),
    Row("ssl.keystore.certificate.chain", "PASSWORD", None, "", SUPPORTED, PER_BROKER,
        doc="The node's certificate, followed by any intermediate CA certificates, as PEM text. Use this setting"
        " together with ssl.keystore.key."),
    Row("ssl.keystore.key", "PASSWORD", None, "", SUPPORTED, PER_BROKER,
        doc="The node's private key as PEM text, as an alternative to ssl.keystore.location."),
    Row("ssl.keystore.location", "STRING", None, "", SUPPORTED, PER_BROKER,
        doc="Path of the file with the node's private key and certificate chain."),
    Row("ssl.keystore.password", "PASSWORD", None, "", SUPPORTED, PER_BROKER,
        doc="Password of the key store."),
    Row("ssl.keystore.type", "STRING", "JKS", "", SUPPORTED, PER_BROKER,
        doc="Format of the key store: `JKS`, `PKCS12` or `PEM`."),
    Row("ssl.principal.mapping.rules", "STRING", "DEFAULT", "", SUPPORTED,
        doc="Rules that turn the owner's name in a client certificate, such as `CN=alice`, into a user name."
        " `DEFAULT` keeps the name unchanged, and `RULE:REGEX/REPLACEMENT/` rewrites it. An `L` or `U` after the"
        " last slash makes the name lower or upper case. The first rule that matches the whole name applies, and"
        " without one the node closes the connection. The regular expressions have Python's syntax."),
    Row("ssl.protocol", "STRING", "TLSv1.3", "", SUPPORTED, PER_BROKER,
        doc="The highest version of TLS that the node allows. The node uses this setting only when"
        " ssl.enabled.protocols is empty."),
    Row("ssl.provider", "STRING", None, "", NOT_APPLICABLE, PER_BROKER),
    Row("ssl.secure.random.implementation", "STRING", None, "", NOT_APPLICABLE, PER_BROKER),
    Row("ssl.trustmanager.algorithm", "STRING", "PKIX", "", NOT_APPLICABLE, PER_BROKER),
    Row("ssl.truststore.certificates", "PASSWORD", None, "", SUPPORTED, PER_BROKER,
        doc="Trusted CA certificates as PEM text, as an alternative to ssl.truststore.location."),
    Row("ssl.truststore.location", "STRING", None, "", SUPPORTED, PER_BROKER,
        doc="Path of the file with the trusted CA certificates. A variable such as `KAFKA_OPTS` may name it instead,"
        " with `-Djavax.net.ssl.trustStore=FILE`. Without a trust store, the node checks the servers to which it"
        " connects against the operating system's CAs, and cannot ask for client certificates."),
    Row("ssl.truststore.password", "PASSWORD", None, "", SUPPORTED, PER_BROKER,
        doc="Password of the trust store."),
    Row("ssl.truststore.type", "STRING", "JKS", "", SUPPORTED, PER_BROKER,
        doc="Format of the trust store: `JKS`, `PKCS12` or `PEM`."),
)  # fmt: skip
