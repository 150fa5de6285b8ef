"""A broker of Apache Kafka and one of Ottla share a tier. Each scenario runs in both directions."""
import signal

from tiered.harness import EARLIEST, FolderCluster, eventually, expect, run_scenarios


def run(options):
    scenarios = [leaders_take_turns, an_empty_follower_starts_from_the_tier_and_leads, retention_deletes_the_others_segments,
                 topic_deletion_deletes_the_others_segments]
    with FolderCluster("mixed", options, ["kafka", options.kind]) as cluster:
        for first, second in cluster.brokers, reversed(cluster.brokers):
            run_scenarios(options, scenarios, cluster, first, second, at_once=len(scenarios))
        run_scenarios(options, [each_takes_over_the_others_data_directories], cluster)


def tier_transactions(log):
    producer = log.cluster.producer(str(log))
    for commit in False, True:
        log.transact(producer, 3, commit)
    log.write_and_tier(3)


def is_complete(log):
    log.is_readable()
    log.is_readable(committed=True)
    log.is_searchable()


def leaders_take_turns(cluster, first, second):
    replicas = [first.number, second.number]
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
        is_complete(log)


def an_empty_follower_starts_from_the_tier_and_leads(cluster, first, second):
    # The first move adds leader epochs, which the follower must take from the tier, as it must the producers.
    log = cluster.partition(second.number, first.number)
    log.write(1)
    log.move(first.number)
    tier_transactions(log)
    eventually("segments of the removed replica", lambda: log.local_segments(second.number), [])
    producers, epoch_ends = log.producers(), log.epoch_ends()
    log.move(second.number)
    log.has_producers(producers)
    expect("ends of the leader epochs", log.epoch_ends()[:len(epoch_ends)], epoch_ends)
    tier_transactions(log)
    is_complete(log)


def retention_deletes_the_others_segments(cluster, first, second):
    log = cluster.partition(first.number, second.number)
    log.set_clock(minutes=-1)
    log.write_and_tier(7)
    log.move(second.number, first.number)
    log.write_and_tier(2)
    log.configure({"retention.bytes": 1600})  # Between the sizes of four and five records.
    log.has_remote_segments(4, 6)
    log.move(first.number, second.number)
    log.has_offset(EARLIEST, 4)
    log.is_readable(4)
    log.configure({"retention.ms": 1})
    log.has_offset(EARLIEST, 9)
    log.has_remote_segments()


def topic_deletion_deletes_the_others_segments(cluster, first, second):
    log = cluster.partition(first.number)
    tier_transactions(log)
    log.move(second.number)
    log.write_and_tier(2)
    cluster.delete_topic(log.topic)
    eventually("objects of the deleted topic", lambda: cluster.objects(log), [])


def each_takes_over_the_others_data_directories(cluster):
    one, other = cluster.brokers
    logs = cluster.topic([1], [2]) + cluster.topic([1, 2])
    for log in logs:
        tier_transactions(log)
    for how in signal.SIGTERM, signal.SIGKILL:
        with cluster.stopped(1, 2, how=how):
            one.kind, other.kind = other.kind, one.kind
            for broker in cluster.brokers:
                broker.name = f"{broker.kind} broker {broker.number}"
        for log in logs:
            expect(f"start of {log}", log.offset(EARLIEST), 0)
            tier_transactions(log)
            is_complete(log)
