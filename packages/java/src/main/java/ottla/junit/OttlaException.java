package ottla.junit;

/** The broker rejected a call, or a wait timed out. After a timeout, the message shows the closest requests or the group's state. */
public final class OttlaException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final int status;
    private final String field;
    private final transient Reply details;

    OttlaException(int status, String error, Reply details) {
        super(message(error, details));
        this.status = status;
        this.field = (String) details.asMap().get("field");
        this.details = details;
    }

    private static String message(String error, Reply details) {
        StringBuilder message = new StringBuilder(error);
        if (details.asMap().get("closest") != null) {
            details.objects("closest").forEach(request -> message.append("\n  ").append(request));
        }
        if (details.asMap().get("group") != null) {
            message.append("\n  ").append(Json.write(details.get("group")));
        }
        return message.toString();
    }

    /** Returns the HTTP status. */
    public int status() {
        return status;
    }

    public boolean isTimeout() {
        return status == 408;
    }

    /** Returns the invalid field, such as {@code match.topic}, or null. */
    public String field() {
        return field;
    }

    /** Returns the whole response. */
    public Reply details() {
        return details;
    }
}
