package org.apache.kafka.common.test.junit;

import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.when;

import com.yammer.metrics.core.Meter;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricsRegistry;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.kafka.common.metrics.Gauge;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** Metrics of a broker process, for tests that look them up in their own JVM. */
class Counted {
    private static final String KILLED = "expired-connections-killed-count";
    private static final String[] NAMES = {
        KILLED, "successful-authentication-total", "failed-authentication-total", "successful-reauthentication-total", "failed-reauthentication-total"
    };

    final int port = Child.freePort();

    static Metrics of(Child node) {
        Metrics metrics = Throttled.metrics(node);
        for (String name : NAMES) {
            metrics.addMetric(metrics.metricName(name, "socket-server-metrics"), (Gauge<Double>) (config, now) -> node.counted.read(name));
        }
        MetricName all = new MetricName("kafka.network", "SocketServer", "ExpiredConnectionsKilledCount");
        MetricsRegistry registry = KafkaYammerMetrics.defaultRegistry();
        registry.removeMetric(all);
        registry.newGauge(all, new com.yammer.metrics.core.Gauge<Double>() {
            @Override
            public Double value() {
                return node.brokers().stream().mapToDouble(broker -> broker.counted.read(KILLED)).sum();
            }
        });
        Meter renewals = mock(Meter.class);
        when(renewals.count()).thenAnswer(call -> node.brokers().stream().mapToLong(broker -> broker.counted.renewals()).sum());
        String name = "RecordAcknowledgementsPerSec";
        Registry.put(new MetricName("kafka.server", "ShareGroupMetrics", name, "ackType.Renew", "kafka.server:type=ShareGroupMetrics,name=" + name + ",ackType=Renew"), renewals);
        return metrics;
    }

    /** Number of records whose lock a share consumer has renewed. */
    private long renewals() {
        String line = samples("kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType=\"Renew\"}").get(0);
        return (long) Double.parseDouble(line.substring(line.lastIndexOf(' ')));
    }

    /** Sum over all listeners. */
    private double read(String name) {
        return samples("kafka_server_socket_server_metrics_" + name.replace('-', '_') + "{").stream()
            .mapToDouble(line -> Double.parseDouble(line.substring(line.lastIndexOf(' ')))).sum();
    }

    /** Reads the lines from the broker's own /metrics endpoint. */
    List<String> samples(String beginning) {
        try (var answer = URI.create("http://127.0.0.1:" + port + "/metrics").toURL().openStream()) {
            return new String(answer.readAllBytes(), StandardCharsets.UTF_8).lines().filter(line -> line.startsWith(beginning)).toList();
        } catch (IOException failed) {
            throw new UncheckedIOException(failed);
        }
    }
}
