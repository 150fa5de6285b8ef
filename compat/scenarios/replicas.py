"""Partitions with a replica on every broker: all replicas must stay identical through leader changes, stops and `kill -9`."""
import signal

from node import check, wait

FIRST = "00000000000000000000.log"


def tell(cluster):
    """Each broker leads a topic, is stopped and killed, and then follows the new leader."""
    for leader in cluster.brokers:
        copies = Copies(cluster, leader)
        copies.write("begin", "-z", "gzip")
        copies.same("as it begins")
        for how in (signal.SIGTERM, signal.SIGKILL):
            leader.stop(how)
            wait(f"{copies.topic} is led by another", lambda: copies.leader() not in (None, -1, leader.number))
            copies.write(f"without, after {how.name}", "-z", "lz4")
            leader.start()
            cluster.serves()
            copies.same(f"back after {how.name}")
            cluster.tool(f"leader-election --bootstrap-server BROKER --election-type PREFERRED --topic {copies.topic} --partition 0")
            wait(f"{copies.topic} is led by {leader.name} again", lambda: copies.leader() == leader.number)
            copies.write(f"again, after {how.name}")
            copies.same(f"led again after {how.name}")


class Copies:
    """A topic with one partition and a replica on every broker, and the lines that all in-sync replicas have acknowledged."""

    def __init__(self, cluster, leader):
        self.cluster, self.topic, self.lines = cluster, f"copied-{leader.number}", []
        followers = [broker.number for broker in cluster.brokers if broker is not leader]
        places = ":".join(map(str, [leader.number, *followers]))
        cluster.tool(f"topics --bootstrap-server BROKER --create --topic {self.topic} --replica-assignment {places}")
        wait(f"{self.topic} is led", lambda: self.leader() == leader.number)

    def living(self):
        return [broker for broker in self.cluster.brokers if broker.process.poll() is None]

    def partition(self):
        seen = self.cluster.metadata(self.living()[0]) or {"topics": []}
        found = [p for t in seen["topics"] if t["topic"] == self.topic for p in t["partitions"]]
        return found[0] if found else None

    def leader(self):
        return self.cluster.leader_of(self.topic, 0, self.living()[0])

    def write(self, label, *options):
        lines = [f"{label} {n} {'.' * 100}" for n in range(200)]
        text = "\n".join(lines) + "\n"
        self.cluster.kcat(self.living()[0], "-P", "-t", self.topic, "-X", "acks=all", "-X", "batch.num.messages=20", *options, send=text)
        self.lines += lines

    def same(self, when):
        """Checks that all replicas are in sync and identical, and that consumers get exactly the acknowledged lines."""
        what = f"{self.cluster.scenario}: {self.topic}, {when}:"
        try:
            wait("all are in sync", lambda: len((self.partition() or {"isrs": []})["isrs"]) == len(self.cluster.brokers), 60)
            wait("all have the same", lambda: len({self.bytes(broker) for broker in self.cluster.brokers}) == 1)
        except TimeoutError as missing:
            check(False, what, f"{missing}: {self.partition()}, {[len(self.bytes(broker)) for broker in self.cluster.brokers]} bytes")
        read = self.cluster.kcat(self.living()[-1], "-C", "-t", self.topic, "-o", "beginning", "-e", "-q").splitlines()
        check(read == self.lines, what, f"{len(read)} of {len(self.lines)} lines")

    def bytes(self, broker):
        file = broker.data / f"{self.topic}-0" / FIRST
        return file.read_bytes() if file.exists() else b""
