package ottla.junit;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;

/** Reads and writes the JSON of the test controls, so that this jar needs no library. It trusts the broker's syntax. */
final class Json {
    private final String text;
    private int position;

    private Json(String text) {
        this.text = text;
    }

    /** Returns a Map, List, String, Long, Double, Boolean or null. */
    static Object read(String text) {
        return new Json(text).value();
    }

    static String write(Object value) {
        if (value instanceof Map) {
            StringJoiner fields = new StringJoiner(", ", "{", "}");
            ((Map<?, ?>) value).forEach((name, field) -> fields.add(write(name) + ": " + write(field)));
            return fields.toString();
        }
        if (value instanceof List) {
            StringJoiner items = new StringJoiner(", ", "[", "]");
            ((List<?>) value).forEach(item -> items.add(write(item)));
            return items.toString();
        }
        if (value == null || value instanceof Number || value instanceof Boolean) {
            return String.valueOf(value);
        }
        StringBuilder quoted = new StringBuilder("\"");
        for (char letter : value.toString().toCharArray()) {
            boolean isSpecial = letter < ' ' || letter == '"' || letter == '\\';
            quoted.append(isSpecial ? String.format("\\u%04x", (int) letter) : letter);
        }
        return quoted.append('"').toString();
    }

    private Object value() {
        if (take('{')) {
            Map<String, Object> fields = new LinkedHashMap<>();
            for (; !take('}'); take(',')) {
                String name = (String) value();
                take(':');
                fields.put(name, value());
            }
            return fields;
        }
        if (take('[')) {
            List<Object> items = new ArrayList<>();
            for (; !take(']'); take(',')) {
                items.add(value());
            }
            return items;
        }
        return take('"') ? string() : literal();
    }

    private String string() {
        StringBuilder string = new StringBuilder();
        for (char letter = next(); letter != '"'; letter = next()) {
            if (letter != '\\') {
                string.append(letter);
            } else if ((letter = next()) == 'u') {
                string.append((char) Integer.parseInt(text, position, position += 4, 16));
            } else {
                string.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(letter)));
            }
        }
        return string.toString();
    }

    private Object literal() {
        int start = position;
        while (position < text.length() && ",]} \t\r\n".indexOf(text.charAt(position)) < 0) {
            position++;
        }
        String word = text.substring(start, position);
        if (word.equals("null")) {
            return null;
        }
        if (word.equals("true") || word.equals("false")) {
            return Boolean.valueOf(word);
        }
        if (word.matches("-?\\d{1,18}")) {
            return Long.valueOf(word);
        }
        return Double.valueOf(word);
    }

    /** Skips white space, and then this character if it follows. */
    private boolean take(char expected) {
        while (Character.isWhitespace(text.charAt(position))) {
            position++;
        }
        boolean follows = text.charAt(position) == expected;
        position += follows ? 1 : 0;
        return follows;
    }

    private char next() {
        return text.charAt(position++);
    }
}
