package dev.odradek.examples;

import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import java.security.Security;
import java.util.concurrent.TimeUnit;

/** Opens the channels of all three programs. */
final class Channels {
    static {
        // A restarted pod has a new address. By default the JVM remembers the old one for 30 s, and a failure for 10 s.
        Security.setProperty("networkaddress.cache.ttl", "1");
        Security.setProperty("networkaddress.cache.negative.ttl", "1");
    }

    private Channels() {}

    static ManagedChannel open(String address) {
        return Grpc.newChannelBuilder(address, InsecureChannelCredentials.create())
                .proxyDetector(target -> null) // https.proxyHost is meant for the web
                .keepAliveTime(10, TimeUnit.SECONDS) // notice a node that vanished
                .build();
    }
}
