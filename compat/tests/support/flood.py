"""A producer that writes as fast as it can."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from harness.batches import encode_batch
from harness.wire import Connection


@contextlib.contextmanager
def flood(node, topic, partitions, client_id="flood"):
    """Writes 1 MB with each request during the block, and ignores the errors of partitions."""
    batch = encode_batch([(None, bytes(1_000_000 // partitions))])
    data = [dict(name=topic, partition_data=[dict(index=index, records=batch) for index in range(partitions)])]
    is_over = threading.Event()

    def write():
        with Connection(node.address, client_id=client_id) as connection:
            while not is_over.is_set():
                connection.call("Produce", 3, acks=1, timeout_ms=50_000, topic_data=data)

    with ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            is_over.set()
        writing.result()
