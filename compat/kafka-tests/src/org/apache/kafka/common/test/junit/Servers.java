package org.apache.kafka.common.test.junit;

import static org.mockito.Mockito.doAnswer;
import static org.mockito.Mockito.mockConstruction;
import static org.mockito.Mockito.when;
import static org.mockito.Mockito.withSettings;

import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaConfig;
import kafka.server.LogDirFailureTest;
import kafka.server.SharedServer;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.mockito.MockSettings;
import org.mockito.MockedConstruction;
import org.mockito.Mockito;

/** Older tests construct Kafka's server classes. This extension replaces them by separate processes. */
public class Servers implements BeforeEachCallback, AfterEachCallback {
    private final Map<Object, Server> servers = new IdentityHashMap<>();
    private final List<MockedConstruction<?>> constructions = new ArrayList<>();

    @Override
    public void beforeEach(ExtensionContext test) {
        // By chance, the log dir that fails may hold the only replica of the group's offsets. A consumer that has
        // noticed the loss of its coordinator reads nothing more, even with Kafka's brokers.
        if (test.getRequiredTestInstance() instanceof LogDirFailureTest failure) {
            failure.serverConfig().setProperty("offsets.topic.replication.factor", "2");
        }
        constructions.add(mockConstruction(SharedServer.class, settings(), (shared, made) -> shared(shared, made.arguments())));
        constructions.add(mockConstruction(ControllerServer.class, settings(), (controller, made) -> {
            Server server = servers.get(made.arguments().get(0));
            Inside.controller(controller, server);
            when(controller.socketServerFirstBoundPortFuture()).thenReturn(CompletableFuture.completedFuture(server.firstPort()));
            doAnswer(call -> {
                server.start();
                return null;
            }).when(controller).startup();
            doAnswer(call -> {
                server.stop();
                return null;
            }).when(controller).shutdown();
        }));
        constructions.add(mockConstruction(BrokerServer.class, settings(), (broker, made) -> {
            Server server = servers.get(made.arguments().get(0));
            Inside.broker(broker, server, server::startBroker);
        }));
    }

    private static MockSettings settings() {
        return withSettings().defaultAnswer(Mockito.RETURNS_DEEP_STUBS);
    }

    @SuppressWarnings("unchecked")
    private void shared(SharedServer shared, List<?> arguments) throws Exception {
        MetaPropertiesEnsemble folders = (MetaPropertiesEnsemble) arguments.get(1);
        servers.put(shared, new Server((KafkaConfig) arguments.get(0), folders, (CompletableFuture<Map<Integer, InetSocketAddress>>) arguments.get(4), servers.values()));
        when(shared.metaPropsEnsemble()).thenReturn(folders);
    }

    @Override
    public void afterEach(ExtensionContext test) throws Exception {
        constructions.forEach(MockedConstruction::close);
        constructions.clear();
        for (Server server : servers.values()) {
            server.remove();
        }
        servers.clear();
    }
}
