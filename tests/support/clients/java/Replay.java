import java.time.Duration;
import java.util.Map;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Reads the committed records of a topic from offset 0 to its end, and fails instead of resetting its position.
 * Prints the partition, key and CRC-32 of each record, and "waiting" for each second without one.
 * The arguments are the servers and the topic.
 */
public class Replay {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", arguments[0], "isolation.level", "read_committed", "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer())) {
            var partitions = consumer.partitionsFor(arguments[1]).stream()
                    .map(one -> new TopicPartition(one.topic(), one.partition()))
                    .toList();
            consumer.assign(partitions);
            partitions.forEach(partition -> consumer.seek(partition, 0));
            var ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                var records = consumer.poll(Duration.ofSeconds(1));
                if (records.isEmpty()) {
                    System.out.println("waiting");
                }
                for (var record : records) {
                    var crc = new CRC32();
                    crc.update(record.value());
                    System.out.println(record.partition() + " " + record.key() + " " + crc.getValue());
                }
            }
        }
    }
}
