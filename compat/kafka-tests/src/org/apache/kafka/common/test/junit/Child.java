package org.apache.kafka.common.test.junit;

import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.storage.internals.checkpoint.CleanShutdownFileHandler;

/** A node with its own folder and server.properties, and its current process. */
abstract class Child {
    private static final String BINARY = System.getenv("OTTLA");
    /** A node with an HTTP listener describes a config that Kafka does not have, which some tests do not expect. */
    private static final boolean HTTP = System.getenv("NO_HTTP") == null;
    /** Other ports than those of the programs in compat/, which may run at the same time. */
    private static final String[] PORTS = System.getenv().getOrDefault("COMPAT_PORTS", "30000-32500").split("-");
    private static final int FIRST_PORT = Integer.parseInt(PORTS[0]);
    private static final int LAST_PORT = Integer.parseInt(PORTS[1]);
    private static final int BLOCK = Math.min(250, LAST_PORT - FIRST_PORT);
    /** Reserves a block of ports as long as this JVM lives, because tests run in other JVMs at the same time. */
    private static final ServerSocket FIRST_OF_BLOCK = block();
    private static final AtomicInteger NEXT_PORT = new AtomicInteger();

    /** System property with the Kerberos configuration of a test. */
    private static final String KERBEROS = "java.security.krb5.conf";

    /** Short interval, because some tests ask a broker to write its high watermark checkpoint and then have to wait for it. */
    static final long CHECKPOINT_MS = 1_000;

    final Path home;
    final Access access = new Access();
    final Counted counted = new Counted();
    KafkaConfig config;
    private Process process;

    Child(Path home) {
        this.home = home;
    }

    /** Port of the listener with this name. */
    abstract int port(String listener);

    abstract String clusterId();

    /** All brokers. If this node is a broker, it is the first one. */
    abstract List<Child> brokers();

    /** Admin client of the test kit itself, separate from those of the test. */
    abstract Admin own();

    /** Closes the connections of that client, because a test counts connections. */
    void hangUp() { }

    private static ServerSocket block() {
        int blocks = (LAST_PORT - FIRST_PORT) / BLOCK;
        int first = ThreadLocalRandom.current().nextInt(blocks);
        for (int tried = 0; tried < blocks; tried++) {
            try {
                return new ServerSocket(FIRST_PORT + (first + tried) % blocks * BLOCK, 1, InetAddress.getLoopbackAddress());
            } catch (IOException taken) {
                // Try the next block.
            }
        }
        throw new IllegalStateException("no ports are left");
    }

    /** A port that was not used recently. It is below the range for outgoing connections, so it stays free while the node is down. */
    static int freePort() {
        while (true) {
            int port = FIRST_OF_BLOCK.getLocalPort() + 1 + NEXT_PORT.getAndIncrement() % (BLOCK - 1);
            try (ServerSocket socket = new ServerSocket(port)) {
                return socket.getLocalPort();
            } catch (IOException taken) {
                // Try the next port.
            }
        }
    }

    void write(Map<String, Object> values) throws Exception {
        Properties properties = new Properties();
        access.complete(values, config);
        // Classes of the tests exist only in the test's JVM, so they are removed. Authorizers among them allow everything.
        values.values().removeIf(value -> value.toString().contains("Test$"));
        // Without this setting, LocalTieredStorage uses a temporary folder. Ottla refuses to keep records in one.
        if (values.containsKey("remote.log.storage.manager.class.name")) {
            values.putIfAbsent("rsm.config.dir", home.getParent().toString());
        }
        values.forEach((key, value) -> properties.put(key, Access.text(value)));
        properties.put("replica.high.watermark.checkpoint.interval.ms", Long.toString(CHECKPOINT_MS));
        Files.createDirectories(home);
        try (OutputStream file = Files.newOutputStream(home.resolve("server.properties"))) {
            properties.store(file, null);
        }
    }

    void start() throws IOException {
        forgetMounts();
        ProcessBuilder builder = new ProcessBuilder(BINARY, "--config", home.resolve("server.properties").toString());
        if (HTTP) {
            builder.command().addAll(List.of("--http", "127.0.0.1:" + counted.port));
        }
        if (System.getProperty(KERBEROS) != null) {
            builder.environment().put("KRB5_CONFIG", System.getProperty(KERBEROS));
        }
        builder.redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(home.resolve("log").toFile()));
        process = builder.start();
    }

    /** Deletes what is known of mounts. Tests that simulate a power failure only remove the marker of a clean stop, while the disk stays mounted. */
    private void forgetMounts() throws IOException {
        for (String dir : config.logDirs()) {
            if (!new CleanShutdownFileHandler(dir).exists()) {
                Files.deleteIfExists(Path.of(dir, ".ottla_running"));
            }
        }
    }

    /** Whether the process has failed by itself. */
    boolean hasFailed() {
        return process != null && !process.isAlive() && process.exitValue() == 1;
    }

    /** Process id. */
    long id() {
        return process.pid();
    }

    boolean isRunning() {
        return process != null && process.isAlive();
    }

    void stop() {
        if (!isRunning()) {
            return;
        }
        process.destroy();
        try {
            if (!process.waitFor(30, TimeUnit.SECONDS)) {
                process.destroyForcibly().waitFor();
                throw new IllegalStateException("a node does not stop: " + log());
            }
        } catch (InterruptedException interrupted) {
            process.destroyForcibly();
        }
    }

    void stopBroker() {
        stop();
    }

    String log() {
        try {
            return home.getFileName() + ": " + Files.readString(home.resolve("log")) + "\n";
        } catch (IOException nothing) {
            return "";
        }
    }
}
