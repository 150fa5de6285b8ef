package org.apache.kafka.common.test;

import java.util.HashMap;
import java.util.Map;
import kafka.server.KafkaBroker;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.junit.Cluster;

/** Replaces Kafka's class of the same name on the class path, as far as the tests of Kafka Streams use it to start their cluster. */
public class KafkaClusterTestKit implements AutoCloseable {
    private final Cluster cluster;

    private KafkaClusterTestKit(Cluster cluster) {
        this.cluster = cluster;
    }

    /** Collects the configuration that all nodes share. */
    public static class Builder {
        private final TestKitNodes nodes;
        private final Map<String, String> properties = new HashMap<>();

        public Builder(TestKitNodes nodes) {
            this.nodes = nodes;
        }

        public Builder setConfigProp(String key, Object value) {
            properties.put(key, value.toString());
            return this;
        }

        public KafkaClusterTestKit build() {
            Map<Integer, Map<String, String>> overrides = new HashMap<>();
            nodes.brokerNodes().forEach((id, node) -> overrides.put(id, node.propertyOverrides()));
            ClusterConfig config = ClusterConfig.defaultBuilder().setBrokers(nodes.brokerNodes().size()).setControllers(nodes.controllerNodes().size())
                .setServerProperties(properties).setPerServerProperties(overrides).build();
            return new KafkaClusterTestKit(new Cluster(config, nodes.isCombined(nodes.brokerNodes().firstKey())));
        }
    }

    public void format() throws Exception {
        cluster.format();
    }

    public void startup() {
        cluster.start();
    }

    public void waitForReadyBrokers() throws InterruptedException {
        cluster.waitForReadyBrokers();
    }

    public String bootstrapServers() {
        return cluster.bootstrapServers();
    }

    public Map<Integer, KafkaBroker> brokers() {
        return cluster.brokers();
    }

    /** Returns a handler that no node reports to. Tests only switch it off. */
    public MockFaultHandler nonFatalFaultHandler() {
        return new MockFaultHandler("unused");
    }

    @Override
    public void close() {
        cluster.stop();
    }
}
