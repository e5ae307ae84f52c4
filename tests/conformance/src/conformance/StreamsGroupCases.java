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
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.TopicInfo;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.Topology;
import org.apache.kafka.common.message.StreamsGroupHeartbeatResponseData;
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
        Map.entry("no-topology", r -> r.setTopology(null)),
        Map.entry("some-lists", r -> r.setStandbyTasks(null)),
        Map.entry("unknown-task", r -> r.setMemberEpoch(2).setTopology(null).setActiveTasks(List.of(new TaskIds().setSubtopologyId("9").setPartitions(List.of(0))))),
        Map.entry("missing-source", r -> r.setTopology(topology(reading("no-such-topic")))),
        Map.entry("internal-source", r -> r.setTopology(topology(reading("__consumer_offsets")))),
        Map.entry("invalid-source", r -> r.setTopology(topology(reading("a b")))),
        Map.entry("pattern", r -> r.setTopology(topology(reading(World.BASE).setSourceTopicRegex(List.of("a.*"))))),
        Map.entry("fixed-changelog", r -> r.setTopology(topology(reading(World.BASE).setStateChangelogTopics(List.of(new TopicInfo().setName("c").setPartitions(1))))))));

    static List<Template> of(ApiKeys api) {
        List<Template> all = new ArrayList<>();
        if (api == ApiKeys.STREAMS_GROUP_DESCRIBE) {
            all.add(Template.of(api, "typical", (w, own, v, p) -> new StreamsGroupDescribeRequestData().setGroupIds(List.of(own + "g")).setIncludeAuthorizedOperations(true)).prepare(StreamsGroupCases::join));
            all.add(Template.of(api, "classic", (w, own, v, p) -> new StreamsGroupDescribeRequestData().setGroupIds(List.of("base-group"))));
        } else {
            CHANGES.forEach((name, change) -> {
                all.add(Template.of(api, "new-" + name, (w, own, v, p) -> change.apply(request(own))).prepare(StreamsGroupCases::find));
                all.add(Template.of(api, name, (w, own, v, p) -> change.apply(request(own))).prepare(StreamsGroupCases::join));
            });
        }
        return all.stream().map(Template::once).toList();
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

    private static Object join(World w, String own) throws IOException {
        w.coordinator(own + "g");
        StreamsGroupHeartbeatResponseData joined = w.call(ApiKeys.STREAMS_GROUP_HEARTBEAT, 0, request(own));
        w.ok(joined.errorCode(), "join");
        return own;
    }
}
