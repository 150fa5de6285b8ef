"""Asks the leaders of a cluster where their partitions begin and end."""

from .waiting import wait_until

EARLIEST_LOCAL, EARLIEST, LATEST = -4, -2, -1


def offsets(cluster, topic, which=LATEST):
    """The first or the next offset of each partition whose leader answers."""
    running = {broker.id: broker for broker in cluster.running_brokers()}
    # Kafka 2.8 lacks the version that knows about tiered storage.
    version = 8 if which == EARLIEST_LOCAL else 2
    found = {}
    for partition in cluster.partitions(topic):
        if leader := running.get(partition.leader_id):
            wanted = [dict(name=topic, partitions=[dict(partition_index=partition.partition_index, timestamp=which)])]
            [result] = leader.call("ListOffsets", version, replica_id=-1, topics=wanted).topics[0].partitions
            if not result.error_code:
                found[result.partition_index] = result.offset
    return found


def all_offsets(cluster, topic, which=LATEST):
    count = len(cluster.partitions(topic))
    return wait_until(lambda: len(found := offsets(cluster, topic, which)) == count and found, f"{topic} has leaders")
