// A member of a consumer group (KIP-848) that commits all that it reads. It leaves at a line of standard input.
//
//     Member PROPERTIES GROUP PATTERN
//
// It prints: assigned|revoked|lost TOPIC-PARTITION... | read VALUE | closed

import java.io.FileReader;
import java.time.Duration;
import java.util.Collection;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Member implements ConsumerRebalanceListener {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        settings.put("group.id", arguments[1]);
        settings.put("group.protocol", "consumer");
        settings.put("auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", "false");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(new SubscriptionPattern(arguments[2]), new Member());
            while (System.in.available() == 0) {
                var records = consumer.poll(Duration.ofMillis(100));
                records.forEach(record -> System.out.println("> read " + record.value()));
                if (!records.isEmpty()) {
                    consumer.commitSync();
                }
            }
        }
        System.out.println("> closed");
    }

    private static void print(String event, Collection<TopicPartition> partitions) {
        System.out.println("> " + event + partitions.stream().map(one -> " " + one).collect(Collectors.joining()));
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        print("assigned", partitions);
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        print("revoked", partitions);
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        print("lost", partitions);
    }
}
