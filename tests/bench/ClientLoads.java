// The Java loads of real_clients.py, one after the other in one JVM.
//
// Each line of the input has a load, a topic, a count and settings, separated by tabs. The output is a line with a
// number for each record, and the line "done".

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class ClientLoads {
    static final Duration PATIENCE = Duration.ofMinutes(1);
    static final ByteArrayDeserializer BYTES = new ByteArrayDeserializer();

    public static void main(String[] unused) throws Exception {
        for (var input = new Scanner(System.in); input.hasNextLine(); System.out.println("\ndone")) {
            String[] words = input.nextLine().split("\t");
            var settings = new Properties();
            Arrays.stream(words).skip(3).map(word -> word.split("=", 2)).forEach(pair -> settings.put(pair[0], pair[1]));
            int count = Integer.parseInt(words[2]);
            var values = words[0].equals("share") ? share(settings, words[1], count) : latency(settings, words[1], count);
            values.forEach(value -> System.out.print(value + " "));
        }
    }

    static ConsumerRecords<byte[], byte[]> some(ConsumerRecords<byte[], byte[]> records) {
        if (records.isEmpty()) {
            throw new IllegalStateException("a record is missing");
        }
        return records;
    }

    // The time of each delivery in seconds.
    static List<Double> share(Properties settings, String topic, int count) {
        var times = new ArrayList<Double>();
        try (var consumer = new KafkaShareConsumer<>(settings, BYTES, BYTES)) {
            consumer.subscribe(List.of(topic));
            while (times.size() < count) {
                some(consumer.poll(PATIENCE)).forEach(record -> times.add(System.nanoTime() / 1e9));
            }
            consumer.commitSync();
        }
        return times;
    }

    // A record is due each millisecond. Returns the ms from then until the consumer has it.
    static List<Double> latency(Properties settings, String topic, int count) {
        var times = new ArrayList<Double>();
        try (var consumer = new KafkaConsumer<>(settings, BYTES, BYTES);
                var producer = new KafkaProducer<>(settings, new IntegerSerializer(), new ByteArraySerializer())) {
            consumer.assign(producer.partitionsFor(topic).stream().map(one -> new TopicPartition(topic, one.partition())).toList());
            consumer.assignment().forEach(consumer::position);
            new Thread(() -> {
                long due = System.nanoTime();
                for (int number = 0; number < count; number++, due += 1_000_000) {
                    while (System.nanoTime() < due) {
                        LockSupport.parkNanos(due - System.nanoTime());
                    }
                    producer.send(new ProducerRecord<>(topic, number, ByteBuffer.allocate(100).putLong(due).array()));
                }
            }).start();
            while (times.size() < count) {
                for (var record : some(consumer.poll(PATIENCE))) {
                    times.add((System.nanoTime() - ByteBuffer.wrap(record.value()).getLong()) / 1e6);
                }
            }
        }
        return times;
    }
}
