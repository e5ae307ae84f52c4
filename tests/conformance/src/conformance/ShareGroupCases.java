package conformance;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.UnaryOperator;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;

/** Share groups (KIP-932): membership, delivery, offsets and the share coordinator. Each case has its own group. */
final class ShareGroupCases {
    private ShareGroupCases() {}

    /** The topic does not exist, because the brokers differ in which heartbeat brings the first assignment. */
    private static final Map<String, UnaryOperator<ShareGroupHeartbeatRequestData>> HEARTBEATS = new TreeMap<>(Map.of(
        "join", r -> r,
        "heartbeat", r -> r.setMemberEpoch(2).setSubscribedTopicNames(null),
        "later-epoch", r -> r.setMemberEpoch(9),
        "other-member", r -> r.setMemberId("other").setMemberEpoch(2),
        "leave", r -> r.setMemberEpoch(-1),
        "leave-static", r -> r.setMemberEpoch(-2),
        "no-topics", r -> r.setSubscribedTopicNames(List.of()),
        "empty-rack", r -> r.setRackId(""),
        "long-member", r -> r.setMemberId("m".repeat(37)),
        "classic", r -> r.setGroupId("base-group")));

    private record Ack(long first, long last, Integer... types) {
        List<Byte> bytes() { return List.of(types).stream().map(Integer::byteValue).toList(); }
    }

    /** The member holds the offsets 0 to 4. */
    private static final Map<String, Ack> ACKS = new TreeMap<>(Map.of(
        "accept", new Ack(0, 4, 1), "reject", new Ack(0, 4, 3), "mixed", new Ack(0, 4, 1, 0, 3, 1, 1),
        "too-far", new Ack(0, 7, 1), "backwards", new Ack(3, 1, 1), "few-types", new Ack(0, 4, 1, 1),
        "no-types", new Ack(0, 4), "unknown-type", new Ack(0, 4, 9), "renew-without-flag", new Ack(0, 4, 4)));

    static List<Template> of(ApiKeys api) {
        List<Template> all = new ArrayList<>();
        switch (api) {
            case SHARE_GROUP_HEARTBEAT -> HEARTBEATS.forEach((name, change) -> {
                all.add(Template.of(api, "new-" + name, (w, own, v, p) -> change.apply(heartbeat(own))).prepare(ShareGroupCases::find));
                all.add(Template.of(api, name, (w, own, v, p) -> change.apply(heartbeat(own))).prepare(ShareGroupCases::join));
            });
            case SHARE_GROUP_DESCRIBE -> {
                all.add(Template.of(api, "typical", (w, own, v, p) -> new ShareGroupDescribeRequestData().setGroupIds(List.of(own + "g")).setIncludeAuthorizedOperations(true)).prepare(ShareGroupCases::join));
                all.add(Template.of(api, "classic", (w, own, v, p) -> new ShareGroupDescribeRequestData().setGroupIds(List.of("base-group"))));
            }
            case SHARE_FETCH, SHARE_ACKNOWLEDGE -> delivery(api, all);
            case DESCRIBE_SHARE_GROUP_OFFSETS, ALTER_SHARE_GROUP_OFFSETS, DELETE_SHARE_GROUP_OFFSETS -> {
                for (String topic : List.of(World.BASE, "no-such-topic")) {
                    String name = topic.equals(World.BASE) ? "" : "-unknown-topic";
                    all.add(Template.of(api, "empty" + name, (w, own, v, p) -> offsets(api, own, topic, 3)).prepare(ShareGroupCases::reset));
                    all.add(Template.of(api, "active" + name, (w, own, v, p) -> offsets(api, own, topic, 3)).prepare(ShareGroupCases::join));
                    all.add(Template.of(api, "new" + name, (w, own, v, p) -> offsets(api, own, topic, 3)).prepare(ShareGroupCases::find));
                }
            }
            default -> {
                all.add(Template.of(api, "typical", (w, own, v, p) -> state(api, own, w.id(World.BASE), 0, 5)).prepare(ShareGroupCases::write));
                all.add(Template.of(api, "earlier-epoch", (w, own, v, p) -> state(api, own, w.id(World.BASE), 0, 4)).prepare(ShareGroupCases::write));
                all.add(Template.of(api, "uninitialized", (w, own, v, p) -> state(api, own, w.id(World.BASE), 1, 5)).prepare(ShareGroupCases::write));
            }
        }
        return all.stream().map(Template::once).toList();
    }

    private static void delivery(ApiKeys api, List<Template> all) {
        boolean isFetch = api == ApiKeys.SHARE_FETCH;
        ACKS.forEach((name, ack) -> all.add(Template.of(api, name, (w, own, v, p) ->
            isFetch ? fetch(w, own, -1, ack) : acknowledge(w, own, (int) p, ack)).prepare(ShareGroupCases::acquire)));
        Ack accept = ACKS.get("accept");
        for (int epoch : new int[] {0, 99, -1}) {
            Template.Build build = (w, own, v, p) -> isFetch ? fetch(w, own, epoch, accept) : acknowledge(w, own, epoch, accept);
            all.add(Template.of(api, "epoch=" + epoch, build).prepare(ShareGroupCases::acquire));
            all.add(Template.of(api, "no-session-epoch=" + epoch, build));
        }
        if (!isFetch) return;
        all.add(Template.of(api, "next-batch", (w, own, v, p) -> fetch(w, own, (int) p, accept).setMaxRecords(2)).prepare(ShareGroupCases::acquire));
        all.add(Template.of(api, "record-limit", (w, own, v, p) -> fetch(w, own, (int) p, accept).setMaxRecords(2).setShareAcquireMode((byte) 1)).prepare(ShareGroupCases::acquire).from(2));
        all.add(Template.of(api, "renew-with-limits", (w, own, v, p) -> fetch(w, own, (int) p, new Ack(0, 4, 4)).setIsRenewAck(true)).prepare(ShareGroupCases::acquire).from(2));
    }

    private static ShareGroupHeartbeatRequestData heartbeat(String own) {
        return new ShareGroupHeartbeatRequestData().setGroupId(own + "g").setMemberId("m").setSubscribedTopicNames(List.of("no-such-topic"));
    }

    private static ShareFetchRequestData fetch(World w, String own, int epoch, Ack ack) {
        var partition = new ShareFetchRequestData.FetchPartition();
        if (ack != null) partition.setAcknowledgementBatches(List.of(new ShareFetchRequestData.AcknowledgementBatch().setFirstOffset(ack.first).setLastOffset(ack.last).setAcknowledgeTypes(ack.bytes())));
        var topic = new ShareFetchRequestData.FetchTopic().setTopicId(w.id(World.BASE));
        topic.partitions().add(partition);
        var request = new ShareFetchRequestData().setGroupId(own + "g").setMemberId("m").setShareSessionEpoch(epoch).setMaxWaitMs(4_000).setMinBytes(1).setMaxRecords(5).setBatchSize(5);
        request.topics().add(topic);
        return request;
    }

    private static ShareAcknowledgeRequestData acknowledge(World w, String own, int epoch, Ack ack) {
        var topic = new ShareAcknowledgeRequestData.AcknowledgeTopic().setTopicId(w.id(World.BASE));
        topic.partitions().add(new ShareAcknowledgeRequestData.AcknowledgePartition().setAcknowledgementBatches(List.of(
            new ShareAcknowledgeRequestData.AcknowledgementBatch().setFirstOffset(ack.first).setLastOffset(ack.last).setAcknowledgeTypes(ack.bytes()))));
        var request = new ShareAcknowledgeRequestData().setGroupId(own + "g").setMemberId("m").setShareSessionEpoch(epoch);
        request.topics().add(topic);
        return request;
    }

    private static ApiMessage offsets(ApiKeys api, String own, String topic, long offset) {
        if (api == ApiKeys.DELETE_SHARE_GROUP_OFFSETS)
            return new DeleteShareGroupOffsetsRequestData().setGroupId(own + "g").setTopics(List.of(new DeleteShareGroupOffsetsRequestData.DeleteShareGroupOffsetsRequestTopic().setTopicName(topic)));
        if (api == ApiKeys.DESCRIBE_SHARE_GROUP_OFFSETS)
            return new DescribeShareGroupOffsetsRequestData().setGroups(List.of(new DescribeShareGroupOffsetsRequestData.DescribeShareGroupOffsetsRequestGroup().setGroupId(own + "g")
                .setTopics(List.of(new DescribeShareGroupOffsetsRequestData.DescribeShareGroupOffsetsRequestTopic().setTopicName(topic).setPartitions(List.of(0, 1))))));
        var request = new AlterShareGroupOffsetsRequestData().setGroupId(own + "g");
        request.topics().add(new AlterShareGroupOffsetsRequestData.AlterShareGroupOffsetsRequestTopic().setTopicName(topic)
            .setPartitions(List.of(new AlterShareGroupOffsetsRequestData.AlterShareGroupOffsetsRequestPartition().setStartOffset(offset))));
        return request;
    }

    /** `epoch` is both the state epoch and the leader epoch. */
    private static ApiMessage state(ApiKeys api, String own, Uuid topic, int partition, int epoch) {
        String group = own + "g";
        return switch (api) {
            case INITIALIZE_SHARE_GROUP_STATE -> new InitializeShareGroupStateRequestData().setGroupId(group).setTopics(List.of(new InitializeShareGroupStateRequestData.InitializeStateData().setTopicId(topic)
                .setPartitions(List.of(new InitializeShareGroupStateRequestData.PartitionData().setPartition(partition).setStateEpoch(epoch)))));
            case READ_SHARE_GROUP_STATE -> new ReadShareGroupStateRequestData().setGroupId(group).setTopics(List.of(new ReadShareGroupStateRequestData.ReadStateData().setTopicId(topic)
                .setPartitions(List.of(new ReadShareGroupStateRequestData.PartitionData().setPartition(partition).setLeaderEpoch(epoch)))));
            case WRITE_SHARE_GROUP_STATE -> new WriteShareGroupStateRequestData().setGroupId(group).setTopics(List.of(new WriteShareGroupStateRequestData.WriteStateData().setTopicId(topic)
                .setPartitions(List.of(new WriteShareGroupStateRequestData.PartitionData().setPartition(partition).setStateEpoch(epoch).setLeaderEpoch(epoch).setStartOffset(2).setDeliveryCompleteCount(3)
                    .setStateBatches(List.of(new WriteShareGroupStateRequestData.StateBatch().setFirstOffset(4).setLastOffset(6).setDeliveryState((byte) 2).setDeliveryCount((short) 1)))))));
            case DELETE_SHARE_GROUP_STATE -> new DeleteShareGroupStateRequestData().setGroupId(group).setTopics(List.of(new DeleteShareGroupStateRequestData.DeleteStateData().setTopicId(topic)
                .setPartitions(List.of(new DeleteShareGroupStateRequestData.PartitionData().setPartition(partition)))));
            default -> new ReadShareGroupStateSummaryRequestData().setGroupId(group).setTopics(List.of(new ReadShareGroupStateSummaryRequestData.ReadStateSummaryData().setTopicId(topic)
                .setPartitions(List.of(new ReadShareGroupStateSummaryRequestData.PartitionData().setPartition(partition)))));
        };
    }

    /** Waits for the group's coordinator, and for the share coordinators of both partitions of the base topic. */
    private static Object find(World w, String own) throws IOException {
        w.coordinator(own + "g");
        for (int partition : new int[] {0, 1}) w.until("share coordinator", () -> {
            String key = own + "g:" + w.id(World.BASE) + ":" + partition;
            FindCoordinatorResponseData found = w.call(ApiKeys.FIND_COORDINATOR, 6, new FindCoordinatorRequestData().setKeyType((byte) 2).setCoordinatorKeys(List.of(key)));
            if (found.coordinators().get(0).errorCode() != 0) return false;
            ApiKeys api = ApiKeys.READ_SHARE_GROUP_STATE_SUMMARY;
            ReadShareGroupStateSummaryResponseData read = w.call(api, 1, state(api, own, w.id(World.BASE), partition, 0));
            return read.results().get(0).partitions().get(0).errorCode() == 0;
        });
        return own;
    }

    private static Object join(World w, String own) throws IOException {
        find(w, own);
        ShareGroupHeartbeatResponseData joined = w.call(ApiKeys.SHARE_GROUP_HEARTBEAT, 1, heartbeat(own));
        w.ok(joined.errorCode(), "join");
        return own;
    }

    /** Makes partition 0 start at offset 0. */
    private static Object reset(World w, String own) throws IOException {
        find(w, own);
        AlterShareGroupOffsetsResponseData altered = w.call(ApiKeys.ALTER_SHARE_GROUP_OFFSETS, 0, offsets(ApiKeys.ALTER_SHARE_GROUP_OFFSETS, own, World.BASE, 0));
        w.ok(altered.errorCode(), "reset");
        return own;
    }

    /** Acquires the first batch, and returns the next session epoch. */
    private static Object acquire(World w, String own) throws IOException {
        reset(w, own);
        w.until("records", () -> {
            ShareFetchResponseData fetched = w.call(ApiKeys.SHARE_FETCH, 1, fetch(w, own, 0, null));
            return fetched.responses().stream().flatMap(topic -> topic.partitions().stream()).anyMatch(p -> !p.acquiredRecords().isEmpty());
        });
        return 1;
    }

    /** Gives partition 0 a state at epoch 5. */
    private static Object write(World w, String own) throws IOException {
        find(w, own);
        for (ApiKeys api : List.of(ApiKeys.INITIALIZE_SHARE_GROUP_STATE, ApiKeys.READ_SHARE_GROUP_STATE, ApiKeys.WRITE_SHARE_GROUP_STATE))
            w.call(api, api.latestVersion(), state(api, own, w.id(World.BASE), 0, 5));
        return own;
    }
}
