"""A broker of Apache Kafka and one of Ottla share a tier."""

import signal

import pytest

from harness import wait_for_value
from support import slow
from support.tiered import EARLIEST, LocalTierCluster

pytestmark = pytest.mark.needs("kafka")
in_both_directions = pytest.mark.parametrize(("first", "second"), [(1, 2), (2, 1)], ids=["kafka_first", "kafka_second"])


@pytest.fixture(scope="module", params=["ottla", slow("kafka", id="reference")])
def cluster(request, tmp_path_factory):
    with LocalTierCluster(["kafka", request.param], request.param, tmp_path_factory.mktemp("tier")) as cluster:
        yield cluster


def tier_transactions(log):
    producer = log.cluster.producer(str(log))
    for commit in False, True:
        log.transact(producer, 3, commit)
    log.write_and_tier(3)


def assert_complete(log):
    log.assert_readable()
    log.assert_readable(committed=True)
    log.assert_searchable()


@in_both_directions
def test_leaders_take_turns(cluster, first, second):
    replicas = [first, second]
    log = cluster.partition(*replicas)
    producer = cluster.producer(f"across-{log}")
    for commit in False, True, False:
        tier_transactions(log)
        # This transaction begins under one leader, and ends under the other.
        producer.begin_transaction()
        pending = log.write(2, producer)
        replicas.reverse()
        log.move(*replicas)
        log.end_transaction(producer, pending + log.write(1, producer), commit)
        log.write_and_tier(3)
        assert_complete(log)


@in_both_directions
def test_an_empty_follower_starts_from_the_tier_and_leads(cluster, first, second):
    # The first move adds leader epochs, which the follower must take from the tier, as it must the producers.
    log = cluster.partition(second, first)
    log.write(1)
    log.move(first)
    tier_transactions(log)
    wait_for_value(lambda: log.local_segments(second), [])
    producers, epoch_ends = log.producers(), log.epoch_ends()
    log.move(second)
    log.assert_producers(producers)
    assert log.epoch_ends()[: len(epoch_ends)] == epoch_ends
    tier_transactions(log)
    assert_complete(log)


@in_both_directions
def test_retention_deletes_the_others_segments(cluster, first, second):
    log = cluster.partition(first, second)
    log.set_clock(minutes=-1)
    log.write_and_tier(7)
    log.move(second, first)
    log.write_and_tier(2)
    log.configure({"retention.bytes": 1600})  # Between the sizes of four and five records.
    log.wait_for_remote_segments(4, 6)
    log.move(first, second)
    log.wait_for_offset(EARLIEST, 4)
    log.assert_readable(4)
    log.configure({"retention.ms": 1})
    log.wait_for_offset(EARLIEST, 9)
    log.wait_for_remote_segments()


@in_both_directions
def test_topic_deletion_deletes_the_others_segments(cluster, first, second):
    log = cluster.partition(first)
    tier_transactions(log)
    log.move(second)
    log.write_and_tier(2)
    cluster.delete_topic(log.topic)
    wait_for_value(lambda: cluster.objects(log), [])


def test_each_takes_over_the_others_data_directories(cluster):
    one, other = cluster.brokers
    logs = cluster.topic([1], [2]) + cluster.topic([1, 2])
    for log in logs:
        tier_transactions(log)
    for sig in signal.SIGTERM, signal.SIGKILL:
        with cluster.stopped(1, 2, sig=sig):
            one.kind, other.kind = other.kind, one.kind
        for log in logs:
            assert log.offset(EARLIEST) == 0
            tier_transactions(log)
            assert_complete(log)
