import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
// Kafka 4.4 has moved the class Exit from the first of these packages to the second.
import org.apache.kafka.common.utils.*;
import org.apache.kafka.common.utils.internals.*;

/**
 * Runs many of Kafka's tools in one JVM. Reads a line per call: the standard input, the class and its arguments,
 * separated by tabs. '== STATUS' ends each output. The argument says whether errors go to standard error.
 */
public class Tools {
    static final PrintStream OUT = System.out, ERR = System.err;
    static final PrintStream NOWHERE = new PrintStream(OutputStream.nullOutputStream());
    static Integer status;

    /** Thrown instead of ending the JVM. Some tools catch it and exit again: the first status counts. */
    static class Ended extends Error {
        Ended() {
            super("", null, false, false);
        }

        @Override
        public String toString() {
            return "";
        }
    }

    public static void main(String[] arguments) throws Exception {
        boolean separateStreams = Boolean.parseBoolean(arguments[0]);
        Exit.setExitProcedure((code, message) -> {
            status = status == null ? code : status;
            if (separateStreams) {
                // Ignores everything that the tool prints after its exit.
                System.setOut(NOWHERE);
                System.setErr(NOWHERE);
            }
            throw new Ended();
        });
        // Collects shutdown hooks, to run them when the tool ends.
        List<Runnable> last = new ArrayList<>();
        Exit.setShutdownHookAdder((name, hook) -> last.add(hook));
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            status = null;
            System.setOut(OUT);
            System.setErr(separateStreams ? ERR : OUT);
            String[] fields = line.split("\t", -1);
            System.setIn(new ByteArrayInputStream(fields[0].translateEscapes().getBytes(StandardCharsets.UTF_8)));
            fields = Arrays.copyOfRange(fields, 1, fields.length);
            run(fields);
            if (separateStreams) {
                System.setOut(OUT);
                System.setErr(ERR);
            }
            last.forEach(Runnable::run);
            last.clear();
            if (separateStreams && fields[0].contains("Verifiable")) {
                // These tools print their last lines in the JVM's shutdown.
                System.exit(0);
            }
            ERR.flush();
            OUT.println("== " + (status == null ? 0 : status));
            OUT.flush();
        }
        System.exit(0);
    }

    static void run(String[] fields) throws Exception {
        try {
            String[] arguments = Arrays.copyOfRange(fields, 1, fields.length);
            Class.forName(fields[0]).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException failed) {
            if (!(failed.getCause() instanceof Ended)) {
                failed.getCause().printStackTrace(System.err);
                status = 1;
            }
        }
    }
}
