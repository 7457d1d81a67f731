// The Java producer with the default settings. Arguments and output are those of tests/support/clients/go/writer.

import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class SteadyWriter {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        while (true) {
            long sent = micros();
            producer.send(new ProducerRecord<>(arguments[1], new byte[100]), (metadata, error) -> {
                if (error == null) {
                    System.out.println(sent + " " + micros());
                }
            });
            Thread.sleep(5);
        }
    }

    static long micros() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
