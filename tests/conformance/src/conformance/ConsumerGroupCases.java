package conformance;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.UnaryOperator;
import org.apache.kafka.common.message.ConsumerGroupDescribeRequestData;
import org.apache.kafka.common.message.ConsumerGroupHeartbeatRequestData;
import org.apache.kafka.common.message.ConsumerGroupHeartbeatResponseData;
import org.apache.kafka.common.protocol.ApiKeys;

/** The consumer protocol (KIP-848), in a new group and in one with a static member. */
final class ConsumerGroupCases {
    private ConsumerGroupCases() {}

    private static final Map<String, UnaryOperator<ConsumerGroupHeartbeatRequestData>> CHANGES = new TreeMap<>(Map.of(
        "join", r -> r.setInstanceId(null),
        "heartbeat", r -> r.setMemberEpoch(2),
        "later-epoch", r -> r.setMemberEpoch(9),
        "other-member", r -> r.setMemberId("other").setMemberEpoch(2),
        "same-instance", r -> r.setMemberId("other"),
        "leave", r -> r.setMemberEpoch(-1),
        "leave-static", r -> r.setMemberEpoch(-2),
        "range", r -> r.setInstanceId(null).setServerAssignor("range"),
        "unknown-assignor", r -> r.setServerAssignor("none"),
        "no-topics", r -> r.setSubscribedTopicNames(null)));

    static List<Template> of(ApiKeys api) {
        List<Template> all = new ArrayList<>();
        if (api == ApiKeys.CONSUMER_GROUP_DESCRIBE) {
            all.add(Template.of(api, "typical", (w, own, v, p) -> new ConsumerGroupDescribeRequestData().setGroupIds(List.of(own + "g")).setIncludeAuthorizedOperations(true)).prepare(ConsumerGroupCases::join));
            all.add(Template.of(api, "classic", (w, own, v, p) -> new ConsumerGroupDescribeRequestData().setGroupIds(List.of("base-group"))));
        } else {
            CHANGES.forEach((name, change) -> {
                all.add(Template.of(api, "new-" + name, (w, own, v, p) -> change.apply(request(own))).prepare(ConsumerGroupCases::find));
                all.add(Template.of(api, name, (w, own, v, p) -> change.apply(request(own))).prepare(ConsumerGroupCases::join));
            });
            all.add(Template.of(api, "bad-pattern", (w, own, v, p) -> request(own).setSubscribedTopicRegex("(")).prepare(ConsumerGroupCases::find).from(1));
        }
        return all.stream().map(Template::once).toList();
    }

    private static ConsumerGroupHeartbeatRequestData request(String own) {
        return new ConsumerGroupHeartbeatRequestData().setGroupId(own + "g").setMemberId("m").setInstanceId("i")
            .setRebalanceTimeoutMs(900_000).setSubscribedTopicNames(List.of(World.BASE)).setTopicPartitions(List.of());
    }

    private static Object find(World w, String own) throws IOException {
        w.coordinator(own + "g");
        return own;
    }

    static Object join(World w, String own) throws IOException {
        w.coordinator(own + "g");
        ConsumerGroupHeartbeatResponseData joined = w.call(ApiKeys.CONSUMER_GROUP_HEARTBEAT, 1, request(own));
        w.ok(joined.errorCode(), "join");
        return own;
    }
}
