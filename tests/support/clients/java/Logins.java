import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Logs in, writes a record, and reads it when the first session has expired. Arguments: PROPERTIES TOPIC PAUSE_MS. */
public class Logins {
    public static void main(String[] arguments) throws Exception {
        var properties = new Properties();
        properties.load(new FileReader(arguments[0]));
        properties.put("group.id", arguments[1]);
        properties.put("auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            producer.send(new ProducerRecord<>(arguments[1], "hello")).get();
            consumer.partitionsFor(arguments[1]);
            Thread.sleep(Long.parseLong(arguments[2]));
            consumer.subscribe(List.of(arguments[1]));
            System.out.println(consumer.poll(Duration.ofSeconds(60)).iterator().next().value());
        }
    }
}
