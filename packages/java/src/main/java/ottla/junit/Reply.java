package ottla.junit;

import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.stream.Collectors;

/** A JSON object from the test controls, with the field names of the HTTP API. Reading a field that it lacks is an error. */
public final class Reply {
    private final Map<String, Object> fields;

    @SuppressWarnings("unchecked")
    Reply(Object fields) {
        this.fields = Collections.unmodifiableMap((Map<String, Object>) fields);
    }

    /** Returns a Map, List, String, Long, Double, Boolean or null. */
    public Object get(String name) {
        if (!fields.containsKey(name)) {
            throw new NoSuchElementException("There is no field " + name + " in " + this);
        }
        return fields.get(name);
    }

    public String text(String name) {
        return (String) get(name);
    }

    public long number(String name) {
        if (!(get(name) instanceof Number)) {
            throw new NoSuchElementException("The field " + name + " is not a number in " + this);
        }
        return ((Number) get(name)).longValue();
    }

    public List<String> texts(String name) {
        return ((List<?>) get(name)).stream().map(String::valueOf).collect(Collectors.toUnmodifiableList());
    }

    public List<Reply> objects(String name) {
        return ((List<?>) get(name)).stream().map(Reply::new).collect(Collectors.toUnmodifiableList());
    }

    public Map<String, Object> asMap() {
        return fields;
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }
}
