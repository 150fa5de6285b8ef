import ottla.junit.OttlaBroker;
import ottla.junit.OttlaOptions;

/** Uses the library without JUnit and Spring: {@code java --class-path ottla-junit.jar Standalone.java}. */
class Standalone {
    public static void main(String[] args) {
        try (OttlaBroker broker = OttlaBroker.start(new OttlaOptions().topics("orders:3"))) {
            System.out.println(broker.bootstrapServers() + " has the topic " + broker.topic("orders"));
        }
    }
}
