package ottla.junit;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Map;

/** Finds the native program: the one that the system property {@code ottla.program} names, or else the one in this jar. */
final class Program {
    private static final String PROPERTY = "ottla.program";
    /** The machine types of the programs in this jar, by the value of {@code os.arch}. */
    private static final Map<String, String> MACHINES = Map.of("amd64", "x86_64", "x86_64", "x86_64", "aarch64", "aarch64");

    private static Path unpacked;

    private Program() {}

    static synchronized String path() throws IOException {
        String named = System.getProperty(PROPERTY, "");
        if (!named.isEmpty()) {
            return named;
        }
        if (unpacked == null) {
            unpacked = unpack();
        }
        return unpacked.toString();
    }

    private static Path unpack() throws IOException {
        String system = System.getProperty("os.name");
        String machine = System.getProperty("os.arch");
        try (InputStream packed = Program.class.getResourceAsStream("ottla-" + MACHINES.getOrDefault(machine, machine))) {
            if (packed == null || !system.equals("Linux")) {
                throw new IOException("this jar has no program for " + system + " on " + machine + "; name one with -D" + PROPERTY + "=PATH");
            }
            // Only this user may enter the folder, so no other user can replace the program.
            Path folder = Files.createTempDirectory("ottla-junit-");
            Path program = folder.resolve("ottla");
            folder.toFile().deleteOnExit();
            program.toFile().deleteOnExit();
            Files.copy(packed, program, StandardCopyOption.REPLACE_EXISTING);
            return Files.setPosixFilePermissions(program, PosixFilePermissions.fromString("r-x------"));
        }
    }
}
