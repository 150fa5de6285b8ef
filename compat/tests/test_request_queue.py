"""`queued.max.requests` limits the large requests that wait for their memory."""

import contextlib

from harness import Cluster, wait_until
from harness.wire import Connection, encode_request


def test_no_large_request_is_read_while_the_queue_is_full(enter):
    def create_topic(kilobytes):
        configs = [dict(name="padding", value="x" * 1000)] * kilobytes
        return encode_request("CreateTopics", 4, topics=[dict(name="t", configs=configs)], timeout_ms=600_000)

    def is_read():
        """Sends more than the socket's buffers hold, but not the whole request."""
        with Connection(cluster.address, timeout=2) as connection, contextlib.suppress(TimeoutError):
            connection.socket.sendall(largest[:-1])
            return True

    largest = create_topic(40_000)
    cluster = enter(Cluster(1, settings={"queued.max.requests": 1}))
    with cluster.controller.paused():
        # One of these takes all memory for changes while it waits for the controller, and the other is queued.
        for _ in range(2):
            enter(Connection(cluster.address)).socket.sendall(create_topic(12_000))
        wait_until(lambda: not is_read(), "the broker stops reading")
        assert cluster.metadata()
    wait_until(is_read, "the broker reads again")
