// A KCache: a map that lives in a compacted topic. Each line of standard input is answered by one line.
//
//     Store BROKERS TOPIC
//
//     put KEY VALUE | remove KEY | dump

import io.kcache.Cache;
import io.kcache.KafkaCache;
import io.kcache.KafkaCacheConfig;
import java.util.Map;
import java.util.Scanner;
import java.util.stream.Collectors;
import org.apache.kafka.common.serialization.Serdes;

public class Store {
    public static void main(String[] arguments) {
        KafkaCacheConfig config = new KafkaCacheConfig(Map.of(
            "kafkacache.bootstrap.servers", arguments[0],
            "kafkacache.topic", arguments[1],
            "kafkacache.topic.require.compact", "true",
            "kafkacache.timeout.ms", "60000"));
        Cache<String, String> cache = new KafkaCache<>(config, Serdes.String(), Serdes.String());
        cache.init();
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split(" ", 3);
            System.out.println("> " + switch (words[0]) {
                case "put" -> cache.put(words[1], words[2]);
                case "remove" -> cache.remove(words[1]);
                default -> cache.entrySet().stream()
                    .map(entry -> entry.getKey() + "=" + entry.getValue())
                    .collect(Collectors.joining("\t"));
            });
        }
    }
}
