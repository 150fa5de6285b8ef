"""A member of a streams group that sends single heartbeats, so that tools have a group to look at without a running application."""
import socket, struct, time

STREAMS_GROUP_HEARTBEAT = 88
# The coordinator is loading, not available, or not yet on this broker.
RETRIED = (14, 15, 16)
NULL = NO_TAGS = b"\0"


def text(value):
    """A compact string of less than 127 bytes."""
    return bytes([len(value) + 1]) + value.encode()


def array(*entries):
    return bytes([len(entries) + 1]) + b"".join(entries)


def internal(name):
    """An internal topic whose partition count and replication factor are left to the broker."""
    return text(name) + struct.pack(">ih", 0, 0) + array() + NO_TAGS


def word_count(group, source):
    """A topology whose first subtopology repartitions the source topic, and whose second one has a store."""
    words = f"{group}-word-repartition"
    first = text("0") + array(text(source)) + array() + array() + array(text(words)) + array() + array() + NO_TAGS
    second = text("1") + array() + array() + array(internal(f"{group}-store-changelog")) + array() + array(internal(words)) + array() + NO_TAGS
    return b"\1" + struct.pack(">i", 0) + array(first, second) + NO_TAGS


def heartbeat(address, group, member, source=None):
    """Joins with a topology that reads `source`, or joins again to get newer tasks. Without `source`, the member leaves."""
    header = struct.pack(">hhih", STREAMS_GROUP_HEARTBEAT, 0, 1, 3) + b"app" + NO_TAGS
    body = text(group) + text(member) + struct.pack(">ii", 0 if source else -1, 0) + NULL * 2 + struct.pack(">i", 600_000)
    body += (word_count(group, source) if source else b"\xff") + array() * 3 + text(f"process-of-{member}") + b"\xff" + NULL * 3 + b"\0" + NO_TAGS
    host, port = address.split(":")
    for _ in range(300):
        with socket.create_connection((host, int(port)), 30) as connection:
            connection.sendall(struct.pack(">i", len(header + body)) + header + body)
            stream = connection.makefile("rb")
            response = stream.read(*struct.unpack(">i", stream.read(4)))
        # The correlation id, the header's tags and the throttle time come before the error code.
        error, = struct.unpack_from(">h", response, 9)
        if error not in RETRIED:
            break
        time.sleep(0.1)
    assert error == 0, f"{member} of {group} got error {error}: {response}"
