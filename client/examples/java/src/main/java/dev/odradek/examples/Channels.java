package dev.odradek.examples;

import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.ChannelOption;
import io.grpc.netty.shaded.io.netty.channel.epoll.Epoll;
import io.grpc.netty.shaded.io.netty.channel.epoll.EpollChannelOption;
import java.security.Security;
import java.util.concurrent.TimeUnit;

/** Opens the channels of all three programs. */
final class Channels {
    /** How long a node's machine may fail to answer. */
    private static final int SILENCE_MS = 3_000;

    static {
        // A restarted pod has a new address. By default the JVM remembers the old one for 30 s, and a failure for 10 s.
        Security.setProperty("networkaddress.cache.ttl", "1");
        Security.setProperty("networkaddress.cache.negative.ttl", "1");
    }

    private Channels() {}

    static ManagedChannel open(String address) {
        NettyChannelBuilder builder = NettyChannelBuilder.forTarget(address, InsecureChannelCredentials.create())
                .proxyDetector(target -> null) // https.proxyHost is meant for the web
                .withOption(ChannelOption.CONNECT_TIMEOUT_MILLIS, SILENCE_MS)
                .keepAliveTime(10, TimeUnit.SECONDS) // gRPC pings no more often
                .keepAliveTimeout(SILENCE_MS, TimeUnit.MILLISECONDS); // on Linux, also the timeout of TCP
        if (Epoll.isAvailable()) {
            // On Linux, TCP's own keepalive notices a machine that has vanished, long before the next ping.
            builder.withOption(EpollChannelOption.TCP_KEEPIDLE, 1).withOption(EpollChannelOption.TCP_KEEPINTVL, 1);
        }
        return builder.build();
    }
}
