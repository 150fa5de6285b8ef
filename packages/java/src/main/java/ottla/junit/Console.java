package ottla.junit;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;

/** Prints messages that the user must see even if all tests pass. */
final class Console {
    private static final PrintStream OF_PROCESS = new PrintStream(new FileOutputStream(FileDescriptor.err), true);

    private Console() {}

    static void print(String message) {
        // Gradle hides System.err by default, but shows the process's own stream. Surefire 2 does the opposite.
        boolean isGradle = System.getProperty("org.gradle.test.worker") != null;
        (isGradle ? OF_PROCESS : System.err).println("Ottla: " + message);
    }

    /** Build tools replace System.err, and no longer read their replacement when the JVM shuts down. */
    static void printAtExit(String message) {
        OF_PROCESS.println("Ottla: " + message);
    }
}
