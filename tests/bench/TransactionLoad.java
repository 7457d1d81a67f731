// Transactions through the Java producer, one after the other.
//
//   TransactionLoad BOOTSTRAP TOPIC PARTITIONS RECORDS:SECONDS...
//
// Each RECORDS:SECONDS is a pass with transactions of that size. It prints the pass's seconds and the ms of each commit.

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class TransactionLoad {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[0]));
        try (Admin admin = Admin.create(settings)) {
            var level = admin.describeFeatures().featureMetadata().get().finalizedFeatures().get("transaction.version");
            if (level == null || level.maxVersionLevel() < 2) {
                throw new IllegalStateException("the producer would not use protocol V2: transaction.version " + level);
            }
        }
        settings.putAll(Map.of("transactional.id", "java", "linger.ms", 10, "batch.size", 131072));
        int partitions = Integer.parseInt(arguments[2]);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            for (String pass : List.of(arguments).subList(3, arguments.length)) {
                String[] parts = pass.split(":");
                run(producer, arguments[1], partitions, Integer.parseInt(parts[0]), Double.parseDouble(parts[1]));
            }
        }
    }

    static void run(KafkaProducer<byte[], byte[]> producer, String topic, int partitions, int size, double seconds) {
        byte[] value = new byte[100];
        List<Double> commits = new ArrayList<>();
        long began = System.nanoTime(), now = began;
        while (now - began < seconds * 1e9) {
            producer.beginTransaction();
            for (int number = 0; number < size; number++) {
                producer.send(new ProducerRecord<>(topic, number % partitions, null, value));
            }
            long asked = System.nanoTime();
            producer.commitTransaction();
            now = System.nanoTime();
            commits.add((now - asked) / 1e6);
        }
        System.out.println("[" + (now - began) / 1e9 + ", " + commits + "]");
    }
}
