"""Record batches, as they are in requests, responses and log segments."""

import collections
import struct
import time

import google_crc32c

from .wire import Reader, signed_varint

COMPRESSION = 7
TRANSACTIONAL = 16
CONTROL = 32
HEADER = struct.Struct(">qiibIhiqqqhii")
FIELDS = """base_offset length leader_epoch magic crc attributes last_offset_delta base_timestamp max_timestamp
    producer_id producer_epoch base_sequence count"""


class Batch(collections.namedtuple("Batch", FIELDS + " position bytes")):
    @property
    def last_offset(self):
        return self.base_offset + self.last_offset_delta

    def is_intact(self):
        return self.magic == 2 and self.crc == google_crc32c.value(self.bytes[21:])

    def records(self):
        """Yields the offset, key and value of each record. The batch must not be compressed."""
        body = Reader(self.bytes[HEADER.size :])
        for _ in range(self.count):
            end = body.signed_varint() + body.tell()
            body.read(1)  # the attributes
            body.signed_varint()  # the timestamp
            offset = self.base_offset + body.signed_varint()
            key, value = (body.nullable_bytes(body.signed_varint()) for _ in range(2))
            for _ in range(2 * body.signed_varint()):  # the keys and values of headers
                body.nullable_bytes(body.signed_varint())
            assert body.tell() == end, f"the record at offset {offset} has a wrong length"
            yield offset, key, value
        assert not body.read(), f"the batch at offset {self.base_offset} has more records than it says"


def decode_batches(data):
    """Yields the complete batches at the start of these bytes."""
    position = 0
    while position + HEADER.size <= len(data or b""):
        header = HEADER.unpack_from(data, position)
        end = position + 12 + header[1]
        if not position + HEADER.size <= end <= len(data):
            return
        yield Batch(*header, position, data[position:end])
        position = end


def encode_batch(records, producer_id=-1, epoch=-1, sequence=-1, is_transactional=False):
    """An uncompressed batch of these pairs of key and value."""

    def sized(data):
        return signed_varint(-1) if data is None else signed_varint(len(data)) + data

    now = int(time.time() * 1000)
    attributes = TRANSACTIONAL if is_transactional else 0
    body = struct.pack(">hiqqqhii", attributes, len(records) - 1, now, now, producer_id, epoch, sequence, len(records))
    for delta, (key, value) in enumerate(records):
        body += sized(b"\0\0" + signed_varint(delta) + sized(key) + sized(value) + b"\0")
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, google_crc32c.value(body)) + body
