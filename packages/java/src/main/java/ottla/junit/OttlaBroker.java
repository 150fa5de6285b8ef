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
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A Kafka broker for tests: starts in milliseconds on a free port, keeps its data in memory, and stops at the latest when the JVM exits.
 *
 * <pre>{@code
 * try (OttlaBroker broker = OttlaBroker.start(new OttlaOptions().topics("orders:6"))) {
 *     properties.put("bootstrap.servers", broker.bootstrapServers());
 * }
 * }</pre>
 */
public final class OttlaBroker extends OttlaControls implements AutoCloseable {
    private static final Pattern CONTROLS = Pattern.compile("(?m)^The test controls are at (\\S+)");
    private static final Pattern REGISTRY = Pattern.compile("(?m)^The schema registry is at (\\S+)");
    private static final Pattern WEB_UI = Pattern.compile("(?m)^The web UI is at (\\w+://[^/]+/)");
    private static final Pattern READY = Pattern.compile("(?m)^(?:Ottla node \\d+ listens on|The cluster is ready:) (\\S*[^\\s,])");
    private static final Pattern ALL_INTERFACES = Pattern.compile("(?<=^|,)(\\[::]|0\\.0\\.0\\.0)(?=:)");
    private static final Pattern UNKNOWN_KEYS = Pattern.compile("unknown configuration keys are ignored: (.*)");
    private static final long SECONDS_TO_STOP = 30;

    /** Spring's tests that clear this broker hold this while they run. */
    final Semaphore turn = new Semaphore(1, true);
    private final Process process;
    private final Log log;
    private final String bootstrapServers;
    private final String webUiUrl;
    /** Null if the schema registry is off. */
    private final String schemaRegistryUrl;
    /** Null if chaos is off. */
    private Chaos chaos;

    private OttlaBroker(Process process, Log log, String output) {
        super(find(CONTROLS, output));
        this.process = process;
        this.log = log;
        bootstrapServers = ALL_INTERFACES.matcher(find(READY, output)).replaceAll("127.0.0.1");
        webUiUrl = find(WEB_UI, output);
        schemaRegistryUrl = find(REGISTRY, output);
    }

    /**
     * Returns true if the jar has a binary for this platform, or if {@code ottla.binary} or {@code OTTLA_BINARY} names
     * one. To skip a test otherwise, use {@code @EnabledIf("ottla.junit.OttlaBroker#isAvailable")}.
     */
    public static boolean isAvailable() {
        return Program.isAvailable();
    }

    /** Starts a broker with the default settings, and returns when clients can connect. */
    public static OttlaBroker start() {
        return start(new OttlaOptions());
    }

    /** Starts a broker with these settings of Kafka's {@code server.properties}, and returns when clients can connect. */
    public static OttlaBroker start(Map<String, ?> settings) {
        return start(new OttlaOptions().settings(settings));
    }

    /**
     * Starts a broker or a cluster, and returns when clients can connect. On a platform without a binary, this throws
     * the exception that makes JUnit skip the test.
     *
     * @throws IllegalStateException with the broker's own message, if it does not start
     * @throws IllegalArgumentException if the broker does not know a setting
     */
    public static OttlaBroker start(OttlaOptions options) {
        try {
            List<String> command = new ArrayList<>(List.of(Program.path()));
            command.addAll(options.arguments());
            // The log goes to a file, because a pipe that is not read would fill up.
            Path log = Files.createTempFile("ottla-", ".log");
            try {
                ProcessBuilder builder = new ProcessBuilder(command).redirectError(log.toFile());
                builder.environment().merge("RUST_LOG", Log.LEVELS, (given, levels) -> levels + "," + given);
                OttlaBroker broker = awaitStart(builder.start(), new Log(log, options.terms()), options);
                options.chaosSeed().ifPresent(seed -> broker.chaos = new Chaos(broker, seed));
                return broker;
            } finally {
                Files.delete(log);
            }
        } catch (IOException error) {
            throw new UncheckedIOException("Ottla cannot be started: " + error.getMessage() + Program.hint(), error);
        }
    }

    private static OttlaBroker awaitStart(Process process, Log log, OttlaOptions options) throws IOException {
        BufferedReader lines = new BufferedReader(new InputStreamReader(process.getInputStream(), UTF_8));
        StringBuilder output = new StringBuilder();
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            output.append(line).append('\n');
            if (find(READY, output) != null) {
                // Annotations that were written for Kafka often have settings that it ignores, too.
                if (options.terms() != Terms.ANNOTATION) {
                    refuseUnknownKeys(process, log);
                }
                OttlaBroker broker = new OttlaBroker(process, log, output.toString());
                log.watch(broker.bootstrapServers, broker.controlsUrl());
                SlowRebalances.watch(log, process);
                return broker;
            }
        }
        stop(process);
        log.close();
        throw new IllegalStateException(options.terms().startFailure() + log.warnings());
    }

    /** Returns null if the output has no such line. */
    private static String find(Pattern line, CharSequence output) {
        Matcher found = line.matcher(output);
        return found.find() ? found.group(1) : null;
    }

    /** The broker only warns, as Kafka does. But a test with a mistyped setting would prove nothing. */
    private static void refuseUnknownKeys(Process process, Log log) {
        Matcher unknown = UNKNOWN_KEYS.matcher(log.warnings());
        if (unknown.find()) {
            log.close();
            stop(process);
            throw new IllegalArgumentException("Unknown broker settings: " + unknown.group(1));
        }
    }

    /** Returns the value for {@code bootstrap.servers}, such as {@code 127.0.0.1:40123}. */
    public String bootstrapServers() {
        return bootstrapServers;
    }

    /** Returns the address of the web UI, such as {@code http://127.0.0.1:40125/}. */
    public String webUiUrl() {
        return webUiUrl;
    }

    /**
     * Returns the value for {@code schema.registry.url}, such as {@code http://127.0.0.1:40124}.
     *
     * @throws IllegalStateException if the schema registry is off
     */
    public String schemaRegistryUrl() {
        if (!hasSchemaRegistry()) {
            throw new IllegalStateException(translate("The schema registry is off. Use --schema-registry."));
        }
        return schemaRegistryUrl;
    }

    /** Returns the last warnings and errors that the broker has logged. */
    public String warnings() {
        return log.warnings();
    }

    boolean hasSchemaRegistry() {
        return schemaRegistryUrl != null;
    }

    @Override
    String translate(String message) {
        return log.terms.translate(message);
    }

    @Override
    boolean hasStopped() {
        return !process.isAlive();
    }

    /** Stops the broker, and returns when its process has exited. All its data is discarded. */
    @Override
    public void close() {
        try {
            if (chaos != null) {
                chaos.report();
            }
            SlowRebalances.print(log);
        } finally {
            log.close();
            stop(process);
        }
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
