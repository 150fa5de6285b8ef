package ottla.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A Kafka broker for tests: starts in milliseconds on a free port, keeps its data in memory, and ends with the JVM at the latest.
 *
 * <pre>{@code
 * try (OttlaBroker broker = OttlaBroker.start(Map.of("num.partitions", 3))) {
 *     properties.put("bootstrap.servers", broker.bootstrapServers());
 * }
 * }</pre>
 */
public final class OttlaBroker implements AutoCloseable {
    private static final Pattern LISTENS = Pattern.compile(" listens on ([^\\s,]+)");
    private static final long SECONDS_TO_STOP = 30;

    private final Process process;
    private final String bootstrapServers;

    private OttlaBroker(Process process, String bootstrapServers) {
        this.process = process;
        this.bootstrapServers = bootstrapServers;
    }

    /** Starts a broker with the default settings, and returns when clients can connect. */
    public static OttlaBroker start() {
        return start(Map.of());
    }

    /**
     * Starts a broker with these settings of Kafka's {@code server.properties}, and returns when clients can connect.
     *
     * @throws IllegalStateException with the broker's own message, if it does not start
     */
    public static OttlaBroker start(Map<String, ?> settings) {
        try {
            // The broker ends when its standard input closes, so it also ends if the JVM is killed.
            List<String> command = new ArrayList<>(List.of(Program.path(), "--memory", "--until-input-ends"));
            command.add("--override=listeners=PLAINTEXT://127.0.0.1:0");
            settings.forEach((key, value) -> command.add("--override=" + key + "=" + value));
            // The log is only needed if the start fails. It goes to a file, because a pipe that is not read would fill up.
            Path log = Files.createTempFile("ottla-", ".log");
            try {
                return awaitStart(new ProcessBuilder(command).redirectError(log.toFile()).start(), log);
            } finally {
                Files.delete(log);
            }
        } catch (IOException error) {
            throw new UncheckedIOException("Ottla cannot be started: " + error.getMessage(), error);
        }
    }

    private static OttlaBroker awaitStart(Process process, Path log) throws IOException {
        BufferedReader output = new BufferedReader(new InputStreamReader(process.getInputStream(), UTF_8));
        for (String line = output.readLine(); line != null; line = output.readLine()) {
            Matcher listens = LISTENS.matcher(line);
            if (listens.find()) {
                return new OttlaBroker(process, listens.group(1));
            }
        }
        stop(process);
        throw new IllegalStateException("Ottla did not start: " + new String(Files.readAllBytes(log), UTF_8).trim());
    }

    /** Returns the value for {@code bootstrap.servers}, such as {@code 127.0.0.1:40123}. */
    public String bootstrapServers() {
        return bootstrapServers;
    }

    boolean isRunning() {
        return process.isAlive();
    }

    /** Stops the broker, and returns when its process has ended. Its data is gone then. */
    @Override
    public void close() {
        stop(process);
    }

    private static void stop(Process process) {
        // This sends SIGTERM, and closes the pipes.
        process.destroy();
        try {
            if (!process.waitFor(SECONDS_TO_STOP, TimeUnit.SECONDS)) {
                process.destroyForcibly().waitFor();
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }
}
