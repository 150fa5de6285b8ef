"""Produce and Fetch for one partition of a topic, with so little parsing that the broker is the bottleneck."""

import struct

from harness.batches import encode_batch
from harness.wire import Connection, encode_request

FETCH_BYTES = 1 << 20


class BareClient(Connection):
    def __init__(self, peer, topic, values=(bytes(100),), partition=0):
        """Each Produce request has a batch with these values."""
        super().__init__(peer.address)
        self.topic = topic
        self.partition = partition
        self.batch = encode_batch([(None, value) for value in values])
        data = [dict(name=topic, partition_data=[dict(index=partition, records=self.batch)])]
        self.produce_request = encode_request("Produce", 3, acks=-1, timeout_ms=30_000, topic_data=data)

    def produce(self):
        self.send_produce()
        self.receive_produce()

    def send_produce(self):
        self.socket.sendall(self.produce_request)

    def receive_produce(self):
        self._receive_partition(header=4)

    def fetch(self, offset):
        self.send_fetch(offset)
        return self.receive_fetch(offset)

    def send_fetch(self, offset):
        partition = dict(partition=self.partition, fetch_offset=offset, partition_max_bytes=FETCH_BYTES)
        topics = [dict(topic=self.topic, partitions=[partition])]
        self.socket.sendall(encode_request("Fetch", 4, max_wait_ms=500, min_bytes=1, topics=topics))

    def receive_fetch(self, offset):
        """Returns the offset after the last whole batch, or the given one if there is none."""
        # Skips the high watermark, the last stable offset, no aborted transactions, and the size of the records.
        records = self._receive_partition(header=8)[24:]
        while len(records) >= 27:
            base_offset, length, last_offset_delta = struct.unpack_from(">qi11xi", records)
            if 12 + length <= len(records):
                offset = base_offset + last_offset_delta + 1
            records = records[12 + length :]
        return offset

    def _receive_partition(self, header):
        """Returns what follows the partition's error code."""
        # Skips the lengths of two arrays, the topic's name and the partition's index.
        partition = memoryview(self.receive_frame())[header + 14 + len(self.topic) :]
        assert partition[:2] == b"\0\0", f"error {int.from_bytes(partition[:2])}"
        return partition[2:]
