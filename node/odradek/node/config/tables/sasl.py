"""The broker settings for SASL and delegation tokens."""

from odradek.node.config.row import NOT_APPLICABLE, ONLY_DEFAULT, PER_BROKER, SUPPORTED, Row

ROWS = (
    Row("connection.failed.authentication.delay.ms", "INT", "100", ">=0", SUPPORTED,
        doc="How long the node delays its response to a failed authentication attempt."),
    Row("connections.max.reauth.ms", "LONG", "0", "", SUPPORTED,
        doc="Time after which a SASL client must authenticate again. 0 means never."),
    Row("delegation.token.expiry.check.interval.ms", "LONG", "3600000", ">=1", SUPPORTED,
        doc="How often the controller removes expired delegation tokens."),
    Row("delegation.token.expiry.time.ms", "LONG", "86400000", ">=1", SUPPORTED,
        doc="How long a delegation token lasts unless it is renewed."),
    Row("delegation.token.max.lifetime.ms", "LONG", "604800000", ">=1", SUPPORTED,
        doc="Maximum lifetime of a delegation token, including all renewals."),
    Row("delegation.token.secret.key", "PASSWORD", None, "", SUPPORTED,
        doc="Secret from which the passwords of delegation tokens and the secrets of access keys are derived. To enable"
        " both, give all nodes the same secret."),
    Row("odradek.sasl.jaas.file", "STRING", None, "", SUPPORTED,
        doc="Path of a JAAS file whose section `KafkaServer` holds the node's SASL credentials."),
    Row("odradek.scram.recovery.users", "PASSWORD", None, "", SUPPORTED,
        doc="Users whose passwords a controller resets at its start, in the format of odradek.scram.users. Use"
        " this setting to regain access after losing a password. Once you have replaced such a password, the"
        " controller refuses to start with it."),
    Row("odradek.scram.users", "PASSWORD", None, "", SUPPORTED,
        doc="The first users of a new cluster. Once the cluster has had any SCRAM user, it ignores this setting."
        " Write each as `SCRAM-SHA-256=[name=NAME,password=PASSWORD]`, separated by commas."),
    Row("principal.builder.class", "CLASS",
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", "", ONLY_DEFAULT, PER_BROKER),
    Row("sasl.client.callback.handler.class", "CLASS", None, "", SUPPORTED,
        doc="Leave this unset. For existing Kafka files, the node accepts `SaslClientCallbackHandler` and"
        " `OAuthBearerSaslClientCallbackHandler`, but neither value changes what the node does."),
    Row("sasl.enabled.mechanisms", "LIST", "GSSAPI", "", SUPPORTED, PER_BROKER,
        doc="Authentication mechanisms that clients may use: `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512` or"
        " `OAUTHBEARER`. A SASL listener needs this setting, because Odradek does not support the default, `GSSAPI`"
        " (Kerberos)."),
    Row("sasl.jaas.config", "PASSWORD", None, "", SUPPORTED, PER_BROKER,
        doc="The credentials with which the node authenticates to other nodes, in JAAS syntax. For the mechanism"
        " `PLAIN`, the value also lists the clients' user names and passwords. To set a value for one listener and"
        " mechanism, put `listener.name.LISTENER.MECHANISM.` before the setting's name."),
    Row("sasl.kerberos.kinit.cmd", "STRING", "/usr/bin/kinit", "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.kerberos.min.time.before.relogin", "LONG", "60000", "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.kerberos.principal.to.local.rules", "LIST", "DEFAULT", "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.kerberos.service.name", "STRING", None, "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.kerberos.ticket.renew.jitter", "DOUBLE", "0.05", "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.kerberos.ticket.renew.window.factor", "DOUBLE", "0.8", "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.login.callback.handler.class", "CLASS", None, "", SUPPORTED,
        doc="How the node gets the OAuth token with which it authenticates to other nodes. With"
        " `OAuthBearerLoginCallbackHandler`, the node gets the token from sasl.oauthbearer.token.endpoint.url. With"
        " `OAuthBearerUnsecuredLoginCallbackHandler`, the node creates an unsigned token, which is suitable only for"
        " tests. By default, the node uses the URL if one is set, and an unsigned token otherwise."),
    Row("sasl.login.class", "CLASS", None, "", SUPPORTED,
        doc="Leave this unset. For existing Kafka files, the node accepts `DefaultLogin` and"
        " `OAuthBearerRefreshingLogin`, but neither value changes what the node does."),
    Row("sasl.login.connect.timeout.ms", "INT", None, "", NOT_APPLICABLE),
    Row("sasl.login.read.timeout.ms", "INT", None, "", SUPPORTED,
        doc="How long the node waits for a response from the OAuth provider. If it is not set, the node waits 10"
        " seconds."),
    Row("sasl.login.refresh.buffer.seconds", "SHORT", "300", "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.login.refresh.min.period.seconds", "SHORT", "60", "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.login.refresh.window.factor", "DOUBLE", "0.8", "", SUPPORTED, PER_BROKER,
        doc="Fraction of a token's lifetime after which the node renews its own OAuth token."),
    Row("sasl.login.refresh.window.jitter", "DOUBLE", "0.05", "", NOT_APPLICABLE, PER_BROKER),
    Row("sasl.login.retry.backoff.max.ms", "LONG", "10000", "", NOT_APPLICABLE),
    Row("sasl.login.retry.backoff.ms", "LONG", "100", "", NOT_APPLICABLE),
    Row("sasl.mechanism.controller.protocol", "STRING", "GSSAPI", "", SUPPORTED,
        doc="SASL mechanism that the node uses to authenticate to controllers."),
    Row("sasl.mechanism.inter.broker.protocol", "STRING", "GSSAPI", "", SUPPORTED, PER_BROKER,
        doc="SASL mechanism that the node uses to authenticate to other brokers."),
    Row("sasl.oauthbearer.allow.unverified.audience", "BOOLEAN", "false", "", SUPPORTED,
        doc="Whether the node accepts tokens for any audience if sasl.oauthbearer.expected.audience is not set."),
    Row("sasl.oauthbearer.allow.unverified.issuer", "BOOLEAN", "false", "", SUPPORTED,
        doc="Whether the node accepts tokens from any issuer if sasl.oauthbearer.expected.issuer is not set."),
    Row("sasl.oauthbearer.assertion.algorithm", "STRING", "RS256", "i:ES256|RS256", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.claim.aud", "STRING", None, "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.claim.exp.seconds", "INT", "300", "0..86400", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.claim.iss", "STRING", None, "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.claim.jti.include", "BOOLEAN", "false", "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.claim.nbf.seconds", "INT", "60", "0..3600", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.claim.sub", "STRING", None, "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.file", "STRING", None, "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.private.key.file", "STRING", None, "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.private.key.passphrase", "PASSWORD", None, "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.assertion.template.file", "STRING", None, "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.client.credentials.client.id", "STRING", None, "", SUPPORTED,
        doc="Client ID that the node uses to request its own token from the OAuth provider."),
    Row("sasl.oauthbearer.client.credentials.client.secret", "PASSWORD", None, "", SUPPORTED,
        doc="Client secret that the node uses to request its own token from the OAuth provider."),
    Row("sasl.oauthbearer.clock.skew.seconds", "INT", "30", "", SUPPORTED,
        doc="Number of seconds by which the clocks of the node and the OAuth provider may differ when the node"
        " checks whether a token has expired."),
    Row("sasl.oauthbearer.expected.audience", "LIST", "", "", SUPPORTED,
        doc="Names by which the OAuth provider refers to this cluster. A token's `aud` (audience) claim must contain"
        " at least one of these names."),
    Row("sasl.oauthbearer.expected.issuer", "STRING", None, "", SUPPORTED,
        doc="Required value of a token's `iss` (issuer) claim."),
    Row("sasl.oauthbearer.jwks.endpoint.refresh.ms", "LONG", "3600000", "", SUPPORTED,
        doc="How often the node reloads the public keys of the OAuth provider. It also reloads them when a token"
        " names an unknown key, and keeps the old keys while the provider is down."),
    Row("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "LONG", "10000", "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "LONG", "100", "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.jwks.endpoint.url", "STRING", None, "", SUPPORTED,
        doc="URL of the OAuth provider's public keys, which the node uses to verify tokens. The scheme can be"
        " `https`, `http` or `file`. Without it, a node with `OAUTHBEARER` does not start, except in a test"
        " with unsigned tokens. If the provider has a private CA, add"
        " the option `ssl.truststore.location` to the JAAS entry of `OAUTHBEARER`. The node respects the variable"
        " `https_proxy`."),
    Row("sasl.oauthbearer.jwt.retriever.class", "CLASS",
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", "", SUPPORTED,
        doc="Keep the default. For existing Kafka files, the node also accepts `ClientCredentialsJwtRetriever` and"
        " `FileJwtRetriever`, but neither value changes what the node does."),
    Row("sasl.oauthbearer.jwt.validator.class", "CLASS",
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", "", SUPPORTED,
        doc="Keep the default. For existing Kafka files, the node also accepts `BrokerJwtValidator`, which does not"
        " change what the node does."),
    Row("sasl.oauthbearer.scope", "STRING", None, "", SUPPORTED,
        doc="Permissions (the OAuth scope) that the node asks the OAuth provider to include in the node's own token."),
    Row("sasl.oauthbearer.scope.claim.name", "STRING", "scope", "", NOT_APPLICABLE),
    Row("sasl.oauthbearer.sub.claim.name", "STRING", "sub", "", SUPPORTED,
        doc="Name of the token claim that holds the user name."),
    Row("sasl.oauthbearer.token.endpoint.url", "STRING", None, "", SUPPORTED,
        doc="URL from which the node gets the token that it uses to authenticate to other nodes."),
    Row("sasl.server.callback.handler.class", "CLASS", None, "", SUPPORTED,
        doc="Whether the node checks the signatures of OAuth tokens. With `OAuthBearerValidatorCallbackHandler`, the"
        " node requires signed tokens. With `OAuthBearerUnsecuredValidatorCallbackHandler`, the node accepts"
        " unsigned OAuth tokens, which anyone can forge, and does not start if an issuer, an audience or a URL of"
        " keys is set. The node also accepts `PlainServerCallbackHandler` and"
        " `ScramServerCallbackHandler`, which do not change how it checks passwords."),
    Row("sasl.server.max.receive.size", "INT", "524288", "", SUPPORTED,
        doc="Maximum size in bytes of a request from a client that has not authenticated yet."),
)  # fmt: skip
