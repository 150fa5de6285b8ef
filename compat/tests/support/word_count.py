"""The input and the output of a Kafka Streams application that counts words."""

import collections

from harness import wait_for_value


class Text:
    """Writes words to one topic, and expects their counts in another."""

    def __init__(self, node, input, output):
        self.node = node
        self.input = input
        self.output = output
        self.expected = collections.Counter()
        self.may_count_twice = False

    def write(self):
        lines = [" ".join(f"word{(line * 7 + n * n) % 23}" for n in range(5)) for line in range(300)]
        self.expected.update(" ".join(lines).split())
        self.node.produce(self.input, [f"{key}:{line}" for key, line in enumerate(lines)], "-K: -X partitioner=murmur2")

    def counts(self):
        latest = collections.Counter()
        for word, count in map(str.split, self.node.consume(self.output, r"-f '%k %s\n'")):
            # Otherwise an instance has started with an incomplete changelog.
            assert int(count) > latest[word] or self.may_count_twice
            latest[word] = int(count)
        return latest

    def write_and_verify(self):
        self.write()
        wait_for_value(lambda: self.expected - self.counts(), {})
        assert self.counts() == self.expected or self.may_count_twice
