// A Storm topology that counts each service's errors in windows of ten seconds.
//
// Services log to kafka://SERVERS/TOPIC?name=SERVICE. Build a jar of this file
// with org.apache.storm:storm-kafka-client and org.apache.kafka:kafka-clients, and then run:
//
//     storm jar alerts.jar ErrorAlerts SERVERS TOPIC
//
// The counts are in memory. Each submission rebuilds them from the topic, but a worker that Storm
// restarts counts only from its last commit.

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.storm.Config;
import org.apache.storm.StormSubmitter;
import org.apache.storm.kafka.spout.FirstPollOffsetStrategy;
import org.apache.storm.kafka.spout.KafkaSpout;
import org.apache.storm.kafka.spout.KafkaSpoutConfig;
import org.apache.storm.topology.BasicOutputCollector;
import org.apache.storm.topology.OutputFieldsDeclarer;
import org.apache.storm.topology.TopologyBuilder;
import org.apache.storm.topology.base.BaseBasicBolt;
import org.apache.storm.tuple.Fields;
import org.apache.storm.tuple.Tuple;

public class ErrorAlerts {
    static final long WINDOW_MS = Duration.ofSeconds(10).toMillis();
    /** How late a record may arrive and still be counted. */
    static final long KEPT_MS = Duration.ofDays(1).toMillis();

    /**
     * Updates a window whenever one of its records arrives. Storm's own event-time windows would
     * discard the backlog that a service delivers after a crash or an outage.
     */
    public static class Count extends BaseBasicBolt {
        /** The errors of each service, by the start of their window. */
        private final TreeMap<Long, Map<String, Integer>> windows = new TreeMap<>();

        @Override
        public void execute(Tuple tuple, BasicOutputCollector collector) {
            long oldest = System.currentTimeMillis() - KEPT_MS;
            windows.headMap(oldest).clear();

            long start = tuple.getLongByField("time") / WINDOW_MS * WINDOW_MS;
            if (!tuple.getBooleanByField("error") || start < oldest) {
                return;
            }

            String service = tuple.getStringByField("service");
            Map<String, Integer> window = windows.computeIfAbsent(start, it -> new HashMap<>());
            int errors = window.merge(service, 1, Integer::sum);

            // Raise your alert here.
            System.out.println("errors " + service + " " + start + " " + errors);
        }

        @Override
        public void declareOutputFields(OutputFieldsDeclarer declarer) {}
    }

    static String header(ConsumerRecord<?, ?> record, String name) {
        var header = record.headers().lastHeader(name);
        if (header == null || header.value() == null) {
            return "";
        }
        return new String(header.value(), StandardCharsets.UTF_8);
    }

    /** A record's timestamp is the time of its log call. */
    static List<Object> translate(ConsumerRecord<String, String> record) {
        boolean isError = List.of("ERROR", "FATAL").contains(header(record, "severity"));
        return List.of(header(record, "service.name"), record.timestamp(), isError);
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments.length != 2) {
            throw new IllegalArgumentException("usage: ErrorAlerts SERVERS TOPIC");
        }

        var spout = KafkaSpoutConfig.builder(arguments[0], arguments[1])
                .setProp("group.id", "error-alerts")
                .setFirstPollOffsetStrategy(FirstPollOffsetStrategy.EARLIEST)
                .setRecordTranslator(ErrorAlerts::translate, new Fields("service", "time", "error"))
                .build();

        var topology = new TopologyBuilder();
        topology.setSpout("logs", new KafkaSpout<>(spout));
        topology.setBolt("count", new Count(), 2).fieldsGrouping("logs", new Fields("service"));
        StormSubmitter.submitTopology("error-alerts", new Config(), topology.createTopology());
    }
}
