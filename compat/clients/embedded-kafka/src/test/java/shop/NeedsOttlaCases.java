package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.fail;

import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.test.context.ActiveProfiles;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.junit.EmbeddedOttla;
import ottla.junit.OttlaBroker;
import ottla.junit.OttlaExtension;

/** These run only on a platform without a binary, where all but those named {@code runs} must be skipped. */
class NeedsOttlaCases {
    abstract static class Skipped {
        @RepeatedTest(2)
        void isSkipped() {
            fail();
        }
    }

    @EmbeddedOttla
    static class WithoutContext {
        @Test
        void runs() {
            assertThat(System.getProperty("spring.embedded.kafka.brokers")).isNotEmpty();
        }

        @Test
        void takesTheBroker(OttlaBroker broker) {
            fail();
        }
    }

    @SpringBootTest(classes = Object.class)
    @EmbeddedOttla
    static class WithContext {
        @Test
        void runs(@Value("${ottla.bootstrap-servers}") String address) {
            assertThat(address).isEqualTo(System.getProperty("spring.embedded.kafka.brokers"));
        }

        @Test
        void takesTheControls(@Value("${ottla.controls-url}") String url) {
            fail();
        }

        @Test
        void looksUpTheBean(ApplicationContext context) {
            context.getBean(OttlaBroker.class);
            fail();
        }
    }

    @EmbeddedOttla
    static class InBeforeEach extends Skipped {
        @BeforeEach
        void prepare(OttlaBroker broker) {}
    }

    @SpringBootTest(classes = Object.class)
    @EmbeddedOttla
    static class InAField extends Skipped {
        @Autowired OttlaBroker broker;
    }

    @SpringBootTest(classes = Object.class, properties = "ottla.clear-before-each=true")
    @EmbeddedOttla
    static class Clearing extends Skipped {}

    @SpringBootTest(classes = Object.class, properties = "ottla.enabled=true")
    static class EnabledWithConstructor extends Skipped {
        EnabledWithConstructor(@Autowired OttlaBroker broker) {}
    }

    @SpringBootTest(classes = Object.class)
    @ActiveProfiles("ottla")
    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    static class EnabledInAFile extends Skipped {}

    @SpringJUnitConfig(InABean.Beans.class)
    static class InABean extends Skipped {
        static class Beans {
            @Bean
            OttlaBroker broker() {
                return OttlaBroker.start();
            }
        }
    }

    @ExtendWith(OttlaExtension.class)
    static class InAStaticField extends Skipped {
        static final OttlaBroker BROKER = OttlaBroker.start();
    }

    static class StartedByHand {
        @Test
        void isSkipped() {
            OttlaBroker.start().close();
            fail();
        }
    }
}
