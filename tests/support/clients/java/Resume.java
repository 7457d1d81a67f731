import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Reads partition 0 from a position that it has stored itself, and prints the keys up to the partition's end.
 * The arguments are the servers, the group protocol, the topic, the offset and the leader epoch.
 */
public class Resume {
    public static void main(String[] arguments) {
        Map<String, Object> settings =
                Map.of("bootstrap.servers", arguments[0], "group.protocol", arguments[1]);
        var partition = new TopicPartition(arguments[2], 0);
        var epoch = Optional.of(Integer.parseInt(arguments[4]));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            consumer.seek(partition, new OffsetAndMetadata(Long.parseLong(arguments[3]), epoch, ""));
            while (consumer.position(partition) < end) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> System.out.println(record.key()));
            }
        }
    }
}
