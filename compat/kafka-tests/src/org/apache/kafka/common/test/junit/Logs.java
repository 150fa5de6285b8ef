package org.apache.kafka.common.test.junit;

import static org.mockito.ArgumentMatchers.any;
import static org.mockito.ArgumentMatchers.anyBoolean;
import static org.mockito.ArgumentMatchers.anyInt;
import static org.mockito.ArgumentMatchers.anyLong;
import static org.mockito.ArgumentMatchers.anyString;
import static org.mockito.Mockito.doAnswer;
import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.when;

import java.io.File;
import java.io.IOException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import kafka.cluster.Partition;
import kafka.log.LogManager;
import kafka.server.BrokerServer;
import kafka.server.ReplicaManager;
import org.apache.kafka.clients.admin.LogDirDescription;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.record.internal.FileLogInputStream.FileChannelRecordBatch;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.MetadataResponse.PartitionMetadata;
import org.apache.kafka.storage.internals.checkpoint.PartitionMetadataFile;
import org.apache.kafka.storage.internals.log.FetchDataInfo;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.LogOffsetMetadata;
import org.apache.kafka.storage.internals.log.LogSegment;
import org.apache.kafka.storage.internals.log.ProducerStateEntry;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.mockito.Mockito;
import org.mockito.stubbing.Answer;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;

/** Replicas of a broker, as seen in its files and its responses. */
class Logs {
    private Logs() { }

    static void of(BrokerServer broker, Child node) {
        LogManager logs = broker.logManager();
        when(logs.getLog(any(), anyBoolean())).thenAnswer(call -> log(node, call.getArgument(0)));
        when(logs.currentDefaultConfig()).thenAnswer(call -> new LogConfig(Settings.current(node).extractLogConfigMap()));
        when(logs.liveLogDirs()).thenAnswer(call -> CollectionConverters.asScala(node.config.logDirs().stream().map(File::new).toList()).toSeq());
        when(logs.isLogDirOnline(anyString())).thenAnswer(call -> isOnline(node, call.getArgument(0)));
        Compaction.of(logs, node);
        when(broker.logDirFailureChannel().hasOfflineLogDir(anyString())).thenAnswer(call -> !isOnline(node, call.getArgument(0)));
        ReplicaManager replicas = broker.replicaManager();
        when(replicas.logManager()).thenReturn(logs);
        when(replicas.localLog(any())).thenAnswer(call -> log(node, call.getArgument(0)));
        when(replicas.localLogOrException(any())).thenAnswer(call -> log(node, call.getArgument(0)).get());
        doAnswer(call -> checkpoint(node)).when(replicas).checkpointHighWatermarks();
        when(replicas.onlinePartition(any())).thenAnswer(call -> Option.apply(partition(node, call.getArgument(0))));
    }

    private static boolean isOnline(Child node, String dir) throws Exception {
        int self = node.config.nodeId();
        LogDirDescription found = node.own().describeLogDirs(List.of(self)).descriptions().get(self).get().get(dir);
        return found != null && found.error() == null;
    }

    /** Waits until the broker has written its high watermark checkpoint. */
    private static Void checkpoint(Child node) throws InterruptedException {
        File file = new File(node.config.logDirs().get(0), ReplicaManager.HighWatermarkFilename());
        long now = System.currentTimeMillis();
        long end = now + 3 * Child.CHECKPOINT_MS;
        while (file.lastModified() <= now && System.currentTimeMillis() < end) {
            Thread.sleep(20);
        }
        return null;
    }

    /** Returns null if the broker is stopped or has no replica. */
    private static Partition partition(Child node, TopicPartition which) {
        int self = node.config.nodeId();
        boolean isHere = node.isRunning() && found(node, which).filter(known -> known.replicaIds.contains(self)).isPresent();
        if (!isHere) {
            return null;
        }
        Partition partition = mock(Partition.class, Mockito.RETURNS_DEEP_STUBS);
        Answer<Option<Integer>> leader = call -> Option.apply(found(node, which).flatMap(known -> known.leaderId).orElse(null));
        when(partition.leaderReplicaIdOpt()).thenAnswer(leader);
        when(partition.leaderIdIfLocal()).thenAnswer(call -> leader.answer(call).contains(self) ? Option.apply(self) : Option.empty());
        when(partition.leaderLogIfLocal()).thenAnswer(call -> leader.answer(call).contains(self) ? log(node, which) : Option.empty());
        when(partition.getLeaderEpoch()).thenAnswer(call -> found(node, which).orElseThrow().leaderEpoch.orElseThrow());
        when(partition.inSyncReplicaIds()).thenAnswer(call -> CollectionConverters.asScala(found(node, which).orElseThrow().inSyncReplicaIds).toSet());
        return partition;
    }

    private static Optional<PartitionMetadata> found(Child node, TopicPartition which) {
        return Answers.partition(node, which.topic(), which.partition());
    }

    private static Option<UnifiedLog> log(Child node, TopicPartition partition) {
        Optional<File> found = node.config.logDirs().stream().map(dir -> new File(dir, partition.toString())).filter(File::isDirectory).findFirst();
        if (found.isEmpty()) {
            return Option.empty();
        }
        File folder = found.get().getAbsoluteFile();
        UnifiedLog log = mock(UnifiedLog.class, Mockito.RETURNS_DEEP_STUBS);
        when(log.dir()).thenReturn(folder);
        when(log.parentDir()).thenReturn(folder.getParent());
        when(log.config()).thenAnswer(call -> LogConfig.fromProps(Settings.current(node).extractLogConfigMap(), Inside.configs(node, partition.topic())));
        when(log.logStartOffset()).thenAnswer(call -> Answers.offset(node, partition, ListOffsetsRequest.EARLIEST_TIMESTAMP));
        when(log.logEndOffset()).thenAnswer(call -> Answers.offset(node, partition, ListOffsetsRequest.LATEST_TIMESTAMP));
        when(log.highWatermark()).thenAnswer(call -> Answers.highWatermark(node, partition));
        when(log.producerStateManager().activeProducers()).thenAnswer(call -> producers(node, partition));
        when(log.partitionMetadataFile()).thenReturn(Optional.of(new PartitionMetadataFile(new File(folder, "partition.metadata"), null)));
        when(log.numberOfSegments()).thenAnswer(call -> files(folder).length);
        when(log.size()).thenAnswer(call -> Arrays.stream(files(folder)).mapToLong(File::length).sum());
        when(log.logSegments()).thenAnswer(call -> Arrays.stream(files(folder)).map(Logs::segment).collect(Collectors.toList()));
        if (partition.topic().equals(Topic.GROUP_METADATA_TOPIC_NAME)) {
            Compaction.rollable(log, node);
        }
        return Option.apply(log);
    }

    private static Map<Long, ProducerStateEntry> producers(Child node, TopicPartition partition) throws IOException {
        Map<Long, ProducerStateEntry> found = new HashMap<>();
        Answers.producers(node, partition).forEach((id, epoch) -> {
            ProducerStateEntry producer = mock(ProducerStateEntry.class);
            when(producer.producerId()).thenReturn(id);
            when(producer.producerEpoch()).thenReturn(epoch);
            found.put(id, producer);
        });
        return found;
    }

    static File[] files(File folder) {
        return folder.listFiles((dir, name) -> name.endsWith(".log"));
    }

    private static LogSegment segment(File file) {
        LogSegment segment = mock(LogSegment.class);
        when(segment.log()).thenAnswer(call -> FileRecords.open(file, false));
        when(segment.size()).thenAnswer(call -> (int) file.length());
        try {
            when(segment.read(anyLong(), anyInt())).thenAnswer(call -> read(file, call.getArgument(0)));
        } catch (IOException never) {
            throw new IllegalStateException(never);
        }
        return segment;
    }

    /** Reads from the batch with this offset to the end. Returns null if there is no such batch. */
    private static FetchDataInfo read(File file, long from) throws IOException {
        FileRecords records = FileRecords.open(file, false);
        for (FileChannelRecordBatch batch : records.batches()) {
            if (batch.lastOffset() >= from) {
                return new FetchDataInfo(new LogOffsetMetadata(from), records.slice(batch.position(), Integer.MAX_VALUE));
            }
        }
        return null;
    }
}
