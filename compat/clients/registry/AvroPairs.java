import com.fasterxml.jackson.core.json.JsonWriteFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.json.JsonMapper;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * Prints random pairs of Avro schemas as JSON lines, with the texts and the verdict of Avro's Java library.
 * Arguments: SEED COUNT.
 *
 * <p>Both schemas of a pair grow from the same seed, but each makes a few choices differently.
 */
public class AvroPairs {
    static final ObjectMapper JSON = JsonMapper.builder().enable(JsonWriteFeature.ESCAPE_NON_ASCII).build();
    static final List<String> PRIMITIVES = List.of("null", "boolean", "int", "long", "float", "double", "bytes", "string");
    static final List<String> NAMESPACES = List.of("", "a", "a.b", "c");
    static final List<String> LOGICAL_TYPES = List.of("date", "decimal", "uuid", "timestamp-millis", "duration", "unknown");
    static final List<Object> VALUES =
            List.of(1, -2.5, 1e7, 1e-4, 1L << 40, true, "\u00e9\"\n\u001f/", List.of(1, "x"), object("z", null, "a", 0.1));

    public static void main(String[] args) throws Exception {
        Random random = new Random(Long.parseLong(args[0]));
        for (int left = Integer.parseInt(args[1]); left > 0; ) {
            long seed = random.nextLong();
            String reader = JSON.writeValueAsString(new AvroPairs(random).type(seed, "", 0, true));
            String writer = JSON.writeValueAsString(new AvroPairs(random).type(seed, "", 0, true));
            Map<String, Object> pair = judge(reader, writer);
            // The verdicts alternate, so that both are equally frequent.
            if (pair != null && pair.get("compatible").equals(left % 2 == 0)) {
                System.out.println(JSON.writeValueAsString(pair));
                left--;
            }
        }
    }

    /** Null if the schemas are equal, if one is invalid, or if Java has no verdict. */
    static Map<String, Object> judge(String reader, String writer) {
        try {
            Schema read = new Schema.Parser().parse(reader), written = new Schema.Parser().parse(writer);
            if (read.equals(written)) return null;
            // A registry stores the printed text. Java misreads that if two types differ only in that one has no namespace.
            for (Schema schema : List.of(read, written)) {
                if (!new Schema.Parser().parse(schema.toString()).equals(schema)) return null;
            }
            boolean compatible = SchemaCompatibility.checkReaderWriterCompatibility(read, written).getType()
                    == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
            return object("reader", reader, "writer", writer, "readerText", read.toString(), "writerText", written.toString(),
                    "compatible", compatible);
        } catch (RuntimeException refused) {
            return null;
        }
    }

    /** The source of the choices that the two schemas do not share. */
    final Random own;
    final double changeRate;
    /** The full names defined so far, including those of the enclosing records. */
    final List<String> names = new ArrayList<>();

    AvroPairs(Random own) {
        this.own = own;
        changeRate = own.nextDouble() * 0.08;
    }

    /** Each type has a seed of its own, so that a change in one leaves the following ones alone. */
    Object type(long seed, String namespace, int depth, boolean mayBeUnion) {
        Random shared = new Random(seed);
        if (mayBeUnion && choose(shared, 4) == 0) return union(shared, namespace, depth);
        if (mayBeUnion) return type(shared.nextLong(), namespace, depth, false);
        int kind = depth == 0 && shared.nextInt(5) > 0 ? 9 : choose(shared, depth < 4 ? 10 : 6);
        return switch (kind) {
            case 0, 1, 2 -> primitive(shared);
            case 3 -> names.isEmpty() ? primitive(shared) : pick(shared, names);
            case 4 -> named(shared, "enum", namespace, depth);
            case 5 -> named(shared, "fixed", namespace, depth);
            case 6 -> decorate(shared, object("type", "array", "items", type(shared.nextLong(), namespace, depth + 1, true)));
            case 7 -> decorate(shared, object("type", "map", "values", type(shared.nextLong(), namespace, depth + 1, true)));
            default -> named(shared, choose(shared, 20) == 0 ? "error" : "record", namespace, depth);
        };
    }

    Object primitive(Random shared) {
        int index = choose(shared, PRIMITIVES.size());
        // Most neighbours in the list are promotions.
        String name = PRIMITIVES.get(changes() ? (index + 1) % PRIMITIVES.size() : index);
        return choose(shared, 3) == 0 ? decorate(shared, object("type", name)) : name;
    }

    Object union(Random shared, String namespace, int depth) {
        List<Object> branches = new ArrayList<>();
        do {
            branches.add(type(shared.nextLong(), namespace, depth, false));
        } while (branches.size() < 4 && choose(shared, 2) == 0);
        if (choose(shared, 2) == 0 && !branches.contains("null")) branches.add(0, "null");
        if (changes()) Collections.shuffle(branches, own);
        return branches;
    }

    Object named(Random shared, String kind, String enclosing, int depth) {
        String original = "T" + shared.nextInt(30), name = changes() ? original + "x" : original;
        String other = pick(shared, NAMESPACES), namespace = choose(shared, 3) == 0 ? other : enclosing;
        String full = namespace.isEmpty() ? name : namespace + "." + name;
        names.add(full);
        Map<String, Object> type = object("type", kind, "name", name);
        if (!namespace.isEmpty() && own.nextBoolean()) type.put("name", full);
        else if (!namespace.equals(enclosing) || own.nextBoolean()) type.put("namespace", namespace);
        if (choose(shared, 2) == 0) type.put("aliases", List.of(original + "x", (other.isEmpty() ? "" : other + ".") + original));
        switch (kind) {
            case "fixed" -> type.put("size", pick(shared, List.of(0, 4, 12, 16)));
            case "enum" -> {
                type.put("symbols", List.of("A", "B", "C", "D").stream().filter(symbol -> !changes()).toList());
                if (choose(shared, 3) == 0) type.put("default", "A");
            }
            default -> type.put("fields", fields(shared, namespace, depth));
        }
        return decorate(shared, type);
    }

    List<Object> fields(Random record, String namespace, int depth) {
        List<Object> fields = new ArrayList<>();
        for (int i = 0, count = 1 + choose(record, 5); i < count; i++) {
            Random shared = new Random(record.nextLong());
            if (changes()) continue;
            boolean renamed = changes();
            Object type = type(shared.nextLong(), namespace, depth + 1, true);
            Map<String, Object> field = object("name", (renamed ? "g" : "f") + i, "type", type);
            if (choose(shared, 2) == 0) field.put("aliases", List.of((renamed ? "f" : "g") + i));
            if (choose(shared, 2) == 0) addDefault(field, type);
            if (choose(shared, 8) == 0) field.put("order", pick(shared, List.of("ascending", "descending", "IGNORE")));
            fields.add(decorate(shared, field));
        }
        if (changes()) Collections.shuffle(fields, own);
        return fields;
    }

    void addDefault(Map<String, Object> field, Object type) {
        if (type instanceof List<?> branches) type = pick(own, branches);
        if (type instanceof Map<?, ?> object) type = object.get("type");
        switch ((String) type) {
            case "null" -> field.put("default", null);
            case "boolean" -> field.put("default", true);
            case "int", "long" -> field.put("default", -7);
            case "float", "double" -> field.put("default", pick(own, List.of(0, 1.5, 1e10, "NaN", "2")));
            case "bytes", "string", "enum", "fixed" -> field.put("default", "A");
            case "array" -> field.put("default", List.of());
            case "map" -> field.put("default", Map.of());
            default -> { }
        }
    }

    /** Adds what affects only the text, and shuffles the keys. */
    Map<String, Object> decorate(Random shared, Map<String, Object> object) {
        if (choose(shared, 5) == 0) object.put("doc", pick(shared, VALUES));
        if (choose(shared, 5) == 0) object.put("custom", pick(shared, VALUES));
        if (choose(shared, 5) == 0) object.put("logicalType", pick(shared, LOGICAL_TYPES));
        if ("decimal".equals(object.get("logicalType"))) object.putAll(object("precision", own.nextInt(6), "scale", own.nextInt(3)));
        List<String> keys = new ArrayList<>(object.keySet());
        Collections.shuffle(keys, own);
        for (String key : keys) object.put(key, object.remove(key));
        return object;
    }

    boolean changes() {
        return own.nextDouble() < changeRate;
    }

    int choose(Random shared, int count) {
        int common = shared.nextInt(count);
        return changes() ? own.nextInt(count) : common;
    }

    <T> T pick(Random shared, List<T> options) {
        return options.get(choose(shared, options.size()));
    }

    static Map<String, Object> object(Object... keysAndValues) {
        Map<String, Object> object = new LinkedHashMap<>();
        for (int i = 0; i < keysAndValues.length; i += 2) object.put((String) keysAndValues[i], keysAndValues[i + 1]);
        return object;
    }
}
