package ottla.junit;

import java.io.IOException;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Optional;

/**
 * Finds the binary: the one that the system property {@code ottla.binary} or the environment variable
 * {@code OTTLA_BINARY} names, or else this platform's in this jar.
 */
final class Program {
    /** The binaries that this jar may have, by {@code os.name} and {@code os.arch}. */
    private static final Map<String, String> RESOURCES = Map.of(
            "Linux on amd64", "ottla-Linux-x86_64",
            "Linux on x86_64", "ottla-Linux-x86_64",
            "Linux on aarch64", "ottla-Linux-aarch64",
            "Mac OS X on aarch64", "ottla-Darwin-arm64");

    private static Path unpacked;

    private Program() {}

    static String platform() {
        return System.getProperty("os.name") + " on " + System.getProperty("os.arch");
    }

    static boolean isAvailable() {
        return !named().isEmpty() || packed().isPresent();
    }

    /** Skips the calling test if there is no binary. */
    static synchronized String path() throws IOException {
        if (!named().isEmpty()) {
            return named();
        }
        URL packed = packed().orElseThrow(() -> Skip.exception("an OttlaBroker"));
        // The system may clean the temporary directory while this JVM runs.
        if (unpacked == null || !Files.exists(unpacked)) {
            unpacked = Unpacker.unpack(packed);
        }
        return unpacked.toString();
    }

    /** Returns advice to append to the error about a binary that cannot be run, or an empty text. */
    static synchronized String hint() {
        boolean isRefused = unpacked != null && named().isEmpty() && !Files.isExecutable(unpacked);
        return isRefused
                ? ". If java.io.tmpdir does not allow executables, install Ottla and set -Dottla.binary to its path."
                : "";
    }

    private static String named() {
        return System.getProperty("ottla.binary", System.getenv().getOrDefault("OTTLA_BINARY", ""));
    }

    private static Optional<URL> packed() {
        return Optional.ofNullable(RESOURCES.get(platform())).map(Program.class::getResource);
    }
}
