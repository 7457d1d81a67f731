// A Flink job in a MiniCluster. For each "WORD NUMBER" of the topic `words`, it writes "WORD NUMBER COUNT" to `counts`,
// exactly once. It exits with 1 if the job fails.
//
//     FlinkCount BOOTSTRAP NAMING NAME=VALUE...     a TransactionNamingStrategy, and the settings of Flink
//
// It prints "running", and then answers each line of standard input with the path of what it has stored:
//
// checkpoint   commits the output
// savepoint    leaves the output's transaction open, until the next checkpoint
// stop         commits the output, and ends the job with a savepoint

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.CompletableFuture;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.CoreOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.execution.ExecutionState;
import org.apache.flink.runtime.jobgraph.JobGraph;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

public class FlinkCount extends RichMapFunction<String, String> {
    private static final ValueStateDescriptor<Long> COUNT = new ValueStateDescriptor<>("count", Long.class);

    @Override
    public String map(String line) throws Exception {
        var state = getRuntimeContext().getState(COUNT);
        long count = state.value() == null ? 1 : state.value() + 1;
        state.update(count);
        return line + " " + count;
    }

    public static void main(String[] arguments) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> fail(error));
        var settings = new Configuration();
        for (int index = 2; index < arguments.length; index++) {
            String[] pair = arguments[index].split("=", 2);
            settings.setString(pair[0], pair[1]);
        }
        var cluster = new MiniCluster(new MiniClusterConfiguration.Builder()
            .setConfiguration(settings)
            .setNumSlotsPerTaskManager(settings.get(CoreOptions.DEFAULT_PARALLELISM))
            .build());
        cluster.start();
        JobID job = cluster.submitJob(graph(arguments[0], arguments[1], settings)).get().getJobID();
        cluster.requestJobResult(job)
            .thenAccept(result -> result.getSerializedThrowable().ifPresent(FlinkCount::fail));
        while (!isRunning(cluster, job)) {
            Thread.sleep(100);
        }
        System.out.println("> running");
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.println("> " + store(cluster, job, line).get());
        }
    }

    private static JobGraph graph(String bootstrap, String naming, Configuration settings) throws Exception {
        var source = KafkaSource.<String>builder()
            .setBootstrapServers(bootstrap)
            .setTopics("words")
            .setGroupId("flink")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var environment = new StreamExecutionEnvironment(settings);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "words").uid("words")
            .keyBy(line -> line.split(" ")[0])
            .map(new FlinkCount()).uid("count")
            .sinkTo(sink(bootstrap, naming)).uid("counts");
        return environment.getStreamGraph().getJobGraph();
    }

    private static KafkaSink<String> sink(String bootstrap, String naming) throws Exception {
        var serializer = KafkaRecordSerializationSchema.<String>builder()
            .setTopic("counts")
            .setValueSerializationSchema(new SimpleStringSchema())
            .build();
        var builder = KafkaSink.<String>builder()
            .setBootstrapServers(bootstrap)
            .setRecordSerializer(serializer)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("counts");
        // By reflection, because connectors before 4.0 have only INCREMENTING, and lack the class.
        if (!naming.equals("INCREMENTING")) {
            var type = Class.forName("org.apache.flink.connector.kafka.sink.TransactionNamingStrategy");
            var setter = builder.getClass().getMethod("setTransactionNamingStrategy", type);
            setter.invoke(builder, type.getField(naming).get(null));
        }
        return builder.build();
    }

    private static boolean isRunning(MiniCluster cluster, JobID job) throws Exception {
        boolean hasTasks = false;
        for (var task : cluster.getExecutionGraph(job).get().getAllExecutionVertices()) {
            if (task.getExecutionState() != ExecutionState.RUNNING) {
                return false;
            }
            hasTasks = true;
        }
        return hasTasks;
    }

    private static CompletableFuture<String> store(MiniCluster cluster, JobID job, String command) {
        return switch (command) {
            case "checkpoint" -> cluster.triggerCheckpoint(job);
            case "savepoint" -> cluster.triggerSavepoint(job, null, false, SavepointFormatType.CANONICAL);
            case "stop" -> cluster.stopWithSavepoint(job, null, false, SavepointFormatType.CANONICAL);
            default -> throw new IllegalArgumentException(command);
        };
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
