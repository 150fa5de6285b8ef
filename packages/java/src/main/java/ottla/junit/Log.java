package ottla.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The end of a broker's standard error. It stays readable after the broker has stopped. */
final class Log {
    static final Set<Log> OPEN = ConcurrentHashMap.newKeySet();
    private static final int MAX_LINES = 20;
    private static final int MAX_BYTES = 16_384;

    /** Unlike a channel, this is not closed when a test's timeout interrupts its reader. */
    private final RandomAccessFile file;
    private final String title;
    private final String atStart;
    private byte[] lastBytes = {};
    private long size;
    private boolean isClosed;

    private Log(Path path, String address) throws IOException {
        file = new RandomAccessFile(path.toFile(), "r");
        title = "Warnings of Ottla at " + address;
        atStart = tail(0);
    }

    /** Opens the log of a broker that has just started. The file may then be deleted. */
    static Log open(Path path, String address) throws IOException {
        Log log = new Log(path, address);
        RunningTest.current().ifPresent(test -> test.watch(log, log.size));
        OPEN.add(log);
        return log;
    }

    /** Reads what is new, and returns the size of the log. */
    synchronized long update() {
        try {
            if (!isClosed && file.length() > size) {
                size = file.length();
                lastBytes = new byte[(int) Math.min(size, MAX_BYTES)];
                file.seek(size - lastBytes.length);
                file.readFully(lastBytes);
            }
            return size;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Returns the last lines after this position. */
    synchronized String tail(long start) {
        int length = (int) Math.min(update() - start, MAX_BYTES);
        List<String> lines = List.of(new String(lastBytes, lastBytes.length - length, length, UTF_8).split("\n"));
        int first = Math.max(0, lines.size() - MAX_LINES);
        String note = first > 0 || size - start > MAX_BYTES ? "(earlier lines are left out)\n" : "";
        return note + String.join("\n", lines.subList(first, lines.size()));
    }

    /** Returns the text for a test that began at this position. It is empty if there are no warnings. */
    String report(long start) {
        return section("from its start", atStart) + section("during this test", tail(start));
    }

    private String section(String when, String text) {
        return text.isEmpty() ? "" : "\n" + title + " " + when + ":\n" + text;
    }

    synchronized void close() {
        OPEN.remove(this);
        try (file) {
            update();
            isClosed = true;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
