package org.junit;

import org.junit.jupiter.api.Assertions;

/** StreamsGroupDescribeRequestTest calls these assertions of JUnit 4, which is not on the class path. */
public final class Assert {
    private Assert() {}

    public static void assertEquals(long expected, long actual) {
        Assertions.assertEquals(expected, actual);
    }

    public static void assertEquals(Object expected, Object actual) {
        Assertions.assertEquals(expected, actual);
    }

    public static void assertTrue(String message, boolean condition) {
        Assertions.assertTrue(condition, message);
    }
}
