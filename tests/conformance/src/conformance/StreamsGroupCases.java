package conformance;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.UnaryOperator;
import org.apache.kafka.common.message.StreamsGroupDescribeRequestData;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.Subtopology;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.TaskIds;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.TaskOffset;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.TopicInfo;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.Topology;
import org.apache.kafka.common.message.StreamsGroupHeartbeatResponseData;
import org.apache.kafka.common.message.StreamsGroupTopologyDescriptionUpdateRequestData;
import org.apache.kafka.common.protocol.ApiKeys;

/** The streams protocol (KIP-1071), in a new group and in one with a member. Neither delays its first assignment. */
final class StreamsGroupCases {
    private StreamsGroupCases() {}

    private static final Map<String, UnaryOperator<StreamsGroupHeartbeatRequestData>> CHANGES = new TreeMap<>(Map.ofEntries(
        Map.entry("join", r -> r),
        Map.entry("heartbeat", r -> r.setMemberEpoch(2).setTopology(null).setActiveTasks(null).setStandbyTasks(null).setWarmupTasks(null)),
        Map.entry("later-epoch", r -> r.setMemberEpoch(9).setTopology(null)),
        Map.entry("other-member", r -> r.setMemberId("other").setMemberEpoch(2).setTopology(null)),
        Map.entry("leave", r -> r.setMemberEpoch(-1).setTopology(null)),
        Map.entry("static", r -> r.setInstanceId("i")),
        Map.entry("leave-static", r -> r.setMemberEpoch(-2).setTopology(null)),
        Map.entry("empty-instance", r -> r.setInstanceId("")),
        Map.entry("offsets", r -> r.setTaskOffsets(List.of(offset(0, 5))).setTaskEndOffsets(List.of())),
        Map.entry("offsets-twice", r -> r.setTaskOffsets(List.of(offset(0, 5), offset(0, 6)))),
        Map.entry("no-topology", r -> r.setTopology(null)),
        Map.entry("some-lists", r -> r.setStandbyTasks(null)),
        Map.entry("unknown-task", r -> r.setMemberEpoch(2).setTopology(null).setActiveTasks(List.of(new TaskIds().setSubtopologyId("9").setPartitions(List.of(0))))),
        Map.entry("missing-source", r -> r.setTopology(topology(reading("no-such-topic")))),
        Map.entry("internal-source", r -> r.setTopology(topology(reading("__consumer_offsets")))),
        Map.entry("invalid-source", r -> r.setTopology(topology(reading("a b")))),
        Map.entry("pattern", r -> r.setTopology(topology(reading(World.BASE).setSourceTopicRegex(List.of("a.*"))))),
        Map.entry("fixed-changelog", r -> r.setTopology(topology(reading(World.BASE).setStateChangelogTopics(List.of(new TopicInfo().setName("c").setPartitions(1))))))));

    /** Requests of instance `i`. They go to a group whose member `m` is that instance, or was until it left. */
    private static final Map<String, UnaryOperator<StreamsGroupHeartbeatRequestData>> OF_INSTANCE = new TreeMap<>(Map.of(
        "heartbeat", r -> r.setMemberEpoch(2).setTopology(null).setActiveTasks(null).setStandbyTasks(null).setWarmupTasks(null),
        "successor", r -> r.setMemberId("other"),
        "other-member", r -> r.setMemberId("other").setMemberEpoch(2).setTopology(null),
        "other-instance", r -> r.setInstanceId("j").setMemberEpoch(2).setTopology(null),
        "leave", r -> r.setMemberEpoch(-1).setTopology(null),
        "leave-static", r -> r.setMemberEpoch(-2).setTopology(null)));

    static List<Template> of(ApiKeys api) {
        List<Template> all = new ArrayList<>();
        if (api == ApiKeys.STREAMS_GROUP_DESCRIBE) {
            all.add(Template.of(api, "typical", (w, own, v, p) -> new StreamsGroupDescribeRequestData().setGroupIds(List.of(own + "g")).setIncludeAuthorizedOperations(true)).prepare(StreamsGroupCases::join));
            all.add(Template.of(api, "classic", (w, own, v, p) -> new StreamsGroupDescribeRequestData().setGroupIds(List.of("base-group"))));
            all.add(Template.of(api, "static", (w, own, v, p) -> describe(own)).prepare(StreamsGroupCases::joinStatic));
            all.add(Template.of(api, "left", (w, own, v, p) -> describe(own)).prepare(StreamsGroupCases::leaveStatic));
            all.add(Template.of(api, "description", (w, own, v, p) -> describe(own).setIncludeTopologyDescription(true)).prepare(StreamsGroupCases::join).from(1));
            all.add(Template.of(api, "description-unknown", (w, own, v, p) -> describe(own).setIncludeTopologyDescription(true)).prepare(StreamsGroupCases::find).from(1));
        } else if (api == ApiKeys.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE) {
            all.add(Template.of(api, "typical", (w, own, v, p) -> update(own)).prepare(StreamsGroupCases::join));
            all.add(Template.of(api, "unknown-group", (w, own, v, p) -> update(own)).prepare(StreamsGroupCases::find));
        } else {
            CHANGES.forEach((name, change) -> {
                all.add(Template.of(api, "new-" + name, (w, own, v, p) -> change.apply(request(own))).prepare(StreamsGroupCases::find));
                all.add(Template.of(api, name, (w, own, v, p) -> change.apply(request(own))).prepare(StreamsGroupCases::join));
            });
            OF_INSTANCE.forEach((name, change) -> {
                Template.Build build = (w, own, v, p) -> change.apply(request(own).setInstanceId("i"));
                all.add(Template.of(api, "static-" + name, build).prepare(StreamsGroupCases::joinStatic));
                all.add(Template.of(api, "left-" + name, build).prepare(StreamsGroupCases::leaveStatic));
            });
            all.add(Template.of(api, "missing-tags", (w, own, v, p) -> request(own)).prepare(StreamsGroupCases::requireTags));
        }
        return all.stream().map(Template::once).toList();
    }

    private static StreamsGroupDescribeRequestData describe(String own) {
        return new StreamsGroupDescribeRequestData().setGroupIds(List.of(own + "g"));
    }

    private static StreamsGroupTopologyDescriptionUpdateRequestData update(String own) {
        var source = new StreamsGroupTopologyDescriptionUpdateRequestData.TopologyDescriptionNode().setName("source").setNodeType((byte) 1).setSourceTopics(List.of(World.BASE));
        var subtopology = new StreamsGroupTopologyDescriptionUpdateRequestData.TopologyDescriptionSubtopology().setSubtopologyId("0").setNodes(List.of(source));
        var description = new StreamsGroupTopologyDescriptionUpdateRequestData.TopologyDescription().setSubtopologies(List.of(subtopology));
        return new StreamsGroupTopologyDescriptionUpdateRequestData().setGroupId(own + "g").setMemberId("m").setTopologyDescription(description);
    }

    private static TaskOffset offset(int partition, long offset) {
        return new TaskOffset().setSubtopologyId("0").setPartition(partition).setOffset(offset);
    }

    private static Subtopology reading(String topic) {
        return new Subtopology().setSubtopologyId("0").setSourceTopics(List.of(topic));
    }

    private static Topology topology(Subtopology only) {
        return new Topology().setSubtopologies(List.of(only));
    }

    private static StreamsGroupHeartbeatRequestData request(String own) {
        return new StreamsGroupHeartbeatRequestData().setGroupId(own + "g").setMemberId("m").setProcessId("p").setRebalanceTimeoutMs(900_000)
            .setTopology(topology(reading(World.BASE))).setActiveTasks(List.of()).setStandbyTasks(List.of()).setWarmupTasks(List.of());
    }

    private static Object find(World w, String own) throws IOException {
        w.coordinator(own + "g");
        return own;
    }

    static Object join(World w, String own) throws IOException {
        return send(w, request(own));
    }

    private static Object joinStatic(World w, String own) throws IOException {
        send(w, request(own).setInstanceId("i"));
        // Kafka loses the offsets of the heartbeat that creates a group.
        StreamsGroupHeartbeatRequestData next = OF_INSTANCE.get("heartbeat").apply(request(own).setInstanceId("i"));
        return send(w, next.setTaskOffsets(List.of(offset(1, 7), offset(0, 5))).setTaskEndOffsets(List.of(offset(0, 9))));
    }

    private static Object leaveStatic(World w, String own) throws IOException {
        joinStatic(w, own);
        return send(w, request(own).setInstanceId("i").setMemberEpoch(-2).setTopology(null));
    }

    private static Object requireTags(World w, String own) throws IOException {
        ConfigCases.setOnGroup(w, own + "g", "streams.rack.aware.assignment.tags", "zone");
        return find(w, own);
    }

    private static Object send(World w, StreamsGroupHeartbeatRequestData request) throws IOException {
        w.coordinator(request.groupId());
        StreamsGroupHeartbeatResponseData response = w.call(ApiKeys.STREAMS_GROUP_HEARTBEAT, 0, request);
        w.ok(response.errorCode(), "heartbeat");
        return response;
    }
}
