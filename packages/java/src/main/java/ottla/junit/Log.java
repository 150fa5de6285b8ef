package ottla.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.URI;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Collects the warnings and events of a broker, and the errors of its clients, for the reports of failed tests. */
final class Log {
    static final Set<Log> OPEN = ConcurrentHashMap.newKeySet();
    /** At DEBUG, the broker sums up no similar lines. Otherwise earlier tests could cost a test its events. */
    static final String LEVELS = "admin=debug,group=debug,state=debug,transaction=debug";
    private static final int CHUNK_BYTES = 1 << 20;
    private static final int TIMEOUT_MS = 2000;
    /** No request has a higher number, so the journal only tells its last one. */
    private static final long END_OF_JOURNAL = 1_000_000_000_000_000L;

    final Terms terms;
    /** Standard error. Unlike a channel, this is not closed when a test's timeout interrupts its reader. */
    private final RandomAccessFile file;
    private final Map<RunningTest, Excerpt> ofTests = new HashMap<>();
    private String address;
    private String controlsUrl;
    private String atStart;
    private long lastRequest;
    private long slowRebalancesPosition;
    /** Null while the log is open. */
    private String finalWarnings;

    /** The file may then be deleted. */
    Log(Path path, Terms terms) throws IOException {
        this.terms = terms;
        file = new RandomAccessFile(path.toFile(), "r");
    }

    /** Ends the broker's start, and includes this log in reports from now on. */
    synchronized void watch(String address, String controlsUrl) {
        this.address = address;
        this.controlsUrl = controlsUrl;
        atStart = warnings();
        RunningTest.current().filter(test -> test.logs.add(this))
                .ifPresent(test -> ofTests.put(test, new Excerpt(size(), 0)));
        OPEN.add(this);
    }

    synchronized String warnings() {
        return finalWarnings != null ? finalWarnings : terms.translate(readInto(new Excerpt(0, 0)).warnings.text());
    }

    synchronized String controlsUrl() {
        return controlsUrl;
    }

    /** Returns the warnings about slow rebalances that no earlier call has returned. */
    synchronized List<String> takeSlowRebalances() {
        List<String> warnings = new ArrayList<>();
        slowRebalancesPosition = readLines(slowRebalancesPosition, line -> {
            if (SlowRebalances.MESSAGES.stream().anyMatch(line::contains)) {
                warnings.add(line);
            }
        });
        return warnings;
    }

    synchronized void beginTest(RunningTest test) {
        if (test.logs.add(this)) {
            journal(END_OF_JOURNAL).ifPresent(journal -> lastRequest = journal.number("last"));
            ofTests.put(test, new Excerpt(size(), lastRequest));
        }
    }

    synchronized void endTest(RunningTest test) {
        ofTests.remove(test);
    }

    /** The text is empty if nothing has happened. */
    synchronized String report(RunningTest test) {
        Excerpt excerpt = ofTests.get(test);
        if (excerpt == null) {
            return "";
        }
        collect(excerpt);
        return section("Warnings of", "during startup", atStart)
                + section("Warnings of", "during this test", terms.translate(excerpt.warnings.text()))
                + section("Events of", "during this test", excerpt.events.text())
                + section("Errors that clients got from", "during this test", excerpt.errors());
    }

    private String section(String what, String when, String text) {
        return text.isEmpty() ? "" : "\n" + what + " Ottla at " + address + " " + when + ":\n" + text;
    }

    /** Saves the journal before a call that may empty it, and leaves the lines of its restarts out of the reports. */
    static Reply aroundCall(String controlsUrl, String method, String path, Supplier<Reply> call) {
        boolean isReset = !method.equals("GET") && path.matches("/(clear|reset|snapshots).*");
        Optional<Log> log = OPEN.stream().filter(open -> isReset && open.controlsUrl.equals(controlsUrl)).findAny();
        log.ifPresent(Log::collectAll);
        Reply reply = call.get();
        log.ifPresent(Log::skipLines);
        return reply;
    }

    /** Call this before the broker stops, since its journal ends with it, and its shutdown is no news. */
    synchronized void close() {
        OPEN.remove(this);
        try (file) {
            collectAll();
            finalWarnings = warnings();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private synchronized void collectAll() {
        ofTests.values().forEach(this::collect);
    }

    private synchronized void skipLines() {
        ofTests.values().forEach(excerpt -> excerpt.position = size());
    }

    private void collect(Excerpt excerpt) {
        if (finalWarnings == null) {
            journal(excerpt.lastRequest).ifPresent(excerpt::addRequests);
            readInto(excerpt);
        }
    }

    /** A closed log has no more lines. */
    private long size() {
        try {
            return finalWarnings != null ? 0 : file.length();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private Excerpt readInto(Excerpt excerpt) {
        excerpt.position = readLines(excerpt.position, excerpt::addLine);
        return excerpt;
    }

    /** Reads the complete lines from a position on, and returns the position after them. */
    private long readLines(long position, Consumer<String> reader) {
        try {
            for (long end = size(); position < end; ) {
                byte[] bytes = new byte[(int) Math.min(CHUNK_BYTES, end - position)];
                file.seek(position);
                file.readFully(bytes);
                int length = bytes.length;
                while (length > 0 && bytes[length - 1] != '\n') {
                    length--;
                }
                if (length == 0) {
                    break;
                }
                position += length;
                new String(bytes, 0, length, UTF_8).lines().forEach(reader);
            }
            return position;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Returns nothing if the broker does not answer. A plain socket saves the slow start of an HTTP client. */
    private Optional<Reply> journal(long after) {
        URI url = URI.create(controlsUrl);
        try (Socket socket = new Socket(Proxy.NO_PROXY)) {
            socket.setSoTimeout(TIMEOUT_MS);
            socket.connect(new InetSocketAddress(url.getHost(), url.getPort()), TIMEOUT_MS);
            String request = "GET " + url.getPath() + "/requests?after=" + after + " HTTP/1.0\r\n";
            socket.getOutputStream().write((request + "Host: " + url.getAuthority() + "\r\n\r\n").getBytes(UTF_8));
            String body = new String(socket.getInputStream().readAllBytes(), UTF_8).split("\r\n\r\n", 2)[1];
            return Optional.of(new Reply(Json.read(body))).filter(journal -> journal.asMap().containsKey("last"));
        } catch (IOException | RuntimeException error) {
            return Optional.empty();
        }
    }
}
