package conformance;

import java.nio.ByteBuffer;
import java.util.List;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.GetTelemetrySubscriptionsRequestData;
import org.apache.kafka.common.message.GetTelemetrySubscriptionsResponseData;
import org.apache.kafka.common.message.PushTelemetryRequestData;
import org.apache.kafka.common.protocol.ApiKeys;

/** Client telemetry (KIP-714), for a client that no subscription matches. */
final class TelemetryCases {
    private TelemetryCases() {}

    static List<Template> of(ApiKeys api) {
        List<Template> all = api == ApiKeys.GET_TELEMETRY_SUBSCRIPTIONS
            ? List.of(Template.of(api, "typical", (w, own, v, p) -> get(own)))
            : List.of(
                Template.of(api, "typical", (w, own, v, p) -> push(w, own)),
                Template.of(api, "zero-id", (w, own, v, p) -> push(w, own).setClientInstanceId(Uuid.ZERO_UUID)),
                Template.of(api, "other-subscription", (w, own, v, p) -> push(w, own).setSubscriptionId(1)),
                Template.of(api, "codec", (w, own, v, p) -> push(w, own).setCompressionType((byte) 9)),
                Template.of(api, "large", (w, own, v, p) -> push(w, own).setMetrics(ByteBuffer.allocate((1 << 20) + 1))));
        return all.stream().map(Template::once).toList();
    }

    private static GetTelemetrySubscriptionsRequestData get(String own) {
        return new GetTelemetrySubscriptionsRequestData().setClientInstanceId(new Uuid(7, own.hashCode()));
    }

    private static PushTelemetryRequestData push(World w, String own) throws Exception {
        GetTelemetrySubscriptionsResponseData got = w.call(ApiKeys.GET_TELEMETRY_SUBSCRIPTIONS, 0, get(own));
        return new PushTelemetryRequestData().setClientInstanceId(got.clientInstanceId()).setSubscriptionId(got.subscriptionId());
    }
}
