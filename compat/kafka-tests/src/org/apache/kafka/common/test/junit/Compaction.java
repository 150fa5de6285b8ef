package org.apache.kafka.common.test.junit;

import static org.mockito.ArgumentMatchers.any;
import static org.mockito.ArgumentMatchers.anyLong;
import static org.mockito.Mockito.when;

import java.io.File;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import kafka.log.LogManager;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.AlterConfigOp.OpType;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.storage.internals.checkpoint.OffsetCheckpointFile;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Lets tests compact the offsets topic, if it has one partition. */
class Compaction {
    private static final TopicPartition OFFSETS = new TopicPartition(Topic.GROUP_METADATA_TOPIC_NAME, 0);

    private Compaction() { }

    static void of(LogManager logs, Child node) {
        try {
            when(logs.cleaner().awaitCleaned(any(), anyLong(), anyLong())).thenAnswer(call -> await(node, call.getArgument(0), call.getArgument(1), call.getArgument(2)));
        } catch (InterruptedException never) {
            throw new IllegalStateException(never);
        }
    }

    static void rollable(UnifiedLog log, Child node) {
        try {
            when(log.roll()).thenAnswer(call -> roll(node));
        } catch (IOException never) {
            throw new IllegalStateException(never);
        }
    }

    /** No request rolls a log. So this makes the active segment too old, and commits offsets for another group until there is a new one. */
    private static Void roll(Child node) throws Exception {
        int before = segments(node);
        segmentMs(node, OpType.SET);
        for (int tried = 0; tried < 100 && segments(node) <= before; tried++) {
            Thread.sleep(50);
            node.own().alterConsumerGroupOffsets("test-kit", Map.of(OFFSETS, new OffsetAndMetadata(0))).all().get();
        }
        segmentMs(node, OpType.DELETE);
        return null;
    }

    private static int segments(Child node) {
        return Logs.files(new File(node.config.logDirs().get(0), OFFSETS.toString())).length;
    }

    private static void segmentMs(Child node, OpType change) throws Exception {
        ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, OFFSETS.topic());
        node.own().incrementalAlterConfigs(Map.of(topic, List.of(new AlterConfigOp(new ConfigEntry("segment.ms", "1"), change)))).all().get();
    }

    /** Waits until the cleaner's checkpoint has reached the offset. */
    private static boolean await(Child node, TopicPartition partition, long offset, long timeoutMs) throws Exception {
        File file = new File(node.config.logDirs().get(0), "cleaner-offset-checkpoint");
        long end = System.currentTimeMillis() + timeoutMs;
        while (System.currentTimeMillis() < end) {
            if (file.exists() && new OffsetCheckpointFile(file, null).read().getOrDefault(partition, -1L) >= offset) {
                return true;
            }
            Thread.sleep(100);
        }
        return false;
    }
}
