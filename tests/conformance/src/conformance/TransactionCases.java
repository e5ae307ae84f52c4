package conformance;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.ApiKeys;

/** The transaction APIs, for a current, a fenced and an unknown producer. */
final class TransactionCases {
    private TransactionCases() {}

    private record Producer(String id, long producerId, short epoch) {}

    private interface Change { Producer apply(Producer current); }

    private record Sender(String name, Change change) {}

    private static final List<Sender> SENDERS = List.of(
        new Sender("typical", p -> p),
        new Sender("later-epoch", p -> new Producer(p.id, p.producerId, (short) 7)),
        new Sender("other-producer", p -> new Producer(p.id, p.producerId + 1_000_000, p.epoch)),
        new Sender("unknown-id", p -> new Producer(p.id + "-unknown", p.producerId, p.epoch)));

    static List<Template> of(ApiKeys api) {
        List<Template> all = new ArrayList<>();
        switch (api) {
            case ADD_PARTITIONS_TO_TXN -> {
                for (Sender s : SENDERS) {
                    all.add(Template.of(api, s.name, (w, own, v, p) -> add(s.change.apply((Producer) p), 0)).prepare(TransactionCases::init).upTo(3));
                    all.add(Template.of(api, "verify-" + s.name, (w, own, v, p) -> verify(s.change.apply((Producer) p))).prepare(TransactionCases::begin).from(4));
                }
                all.add(Template.of(api, "unknown-partition", (w, own, v, p) -> add((Producer) p, 0, 9)).prepare(TransactionCases::init).upTo(3));
            }
            case ADD_OFFSETS_TO_TXN -> {
                for (Sender s : SENDERS) all.add(Template.of(api, s.name, (w, own, v, p) -> addOffsets(s.change.apply((Producer) p))).prepare(TransactionCases::init));
            }
            case END_TXN -> {
                for (boolean commit : List.of(true, false)) {
                    String outcome = commit ? "commit-" : "abort-";
                    for (Sender s : SENDERS) {
                        all.add(Template.of(api, outcome + s.name, (w, own, v, p) -> end(s.change.apply((Producer) p), commit)).prepare(TransactionCases::withOffsets));
                    }
                    all.add(Template.of(api, outcome + "empty", (w, own, v, p) -> end((Producer) p, commit)).prepare(TransactionCases::init));
                }
            }
            case TXN_OFFSET_COMMIT -> {
                for (Sender s : SENDERS) all.add(Template.of(api, s.name, (w, own, v, p) -> offsets(w, s.change.apply((Producer) p))).prepare(TransactionCases::withOffsets));
                all.add(Template.of(api, "not-added", (w, own, v, p) -> offsets(w, (Producer) p)).prepare(TransactionCases::init));
                all.add(Template.of(api, "unknown-member", (w, own, v, p) -> offsets(w, (Producer) p).setGenerationIdOrMemberEpoch(3).setMemberId("m")).prepare(TransactionCases::withOffsets).from(3));
                all.add(Template.of(api, "unknown-topic", (w, own, v, p) -> offsets(w, (Producer) p, "no-such-topic", 0)).prepare(TransactionCases::withOffsets));
                all.add(Template.of(api, "unknown-partition", (w, own, v, p) -> offsets(w, (Producer) p, World.BASE, 9)).prepare(TransactionCases::withOffsets));
                for (int epoch : List.of(1, 2, 9)) {
                    Template.Build commit = (w, own, v, p) -> offsets(w, (Producer) p).setGenerationIdOrMemberEpoch(epoch).setMemberId("m");
                    all.add(Template.of(api, "consumer-epoch-" + epoch, commit).prepare(withMember(ConsumerGroupCases::join)).from(3));
                    all.add(Template.of(api, "streams-epoch-" + epoch, commit).prepare(withMember(StreamsGroupCases::join)).from(3));
                }
            }
            case WRITE_TXN_MARKERS -> {
                all.add(Template.of(api, "typical", (w, own, v, p) -> marker(own + "t")).withTopic());
                all.add(Template.of(api, "unknown-topic", (w, own, v, p) -> marker("no-such-topic")));
            }
            case DESCRIBE_TRANSACTIONS -> all.add(Template.of(api, "unknown-id", (w, own, v, p) -> new DescribeTransactionsRequestData().setTransactionalIds(List.of(own + "x-unknown"))).prepare(TransactionCases::init));
            default -> {
                all.add(Template.of(api, "unknown-state", (w, own, v, p) -> new ListTransactionsRequestData().setStateFilters(List.of("Asleep"))));
                all.add(Template.of(api, "bad-pattern", (w, own, v, p) -> new ListTransactionsRequestData().setTransactionalIdPattern("(")).from(2));
            }
        }
        return all.stream().map(Template::once).toList();
    }

    /** Waits until each partition of the transaction topic is loaded. */
    static void setUp(World w) throws IOException {
        w.until("transaction coordinator", () -> {
            FindCoordinatorResponseData r = w.call(ApiKeys.FIND_COORDINATOR, 4, new FindCoordinatorRequestData().setKeyType((byte) 1).setCoordinatorKeys(List.of("warm")));
            return r.coordinators().get(0).errorCode() == 0;
        });
        for (char c = 'A'; c < 'A' + 50; c++) init(w, "warm" + c);
    }

    private static Producer init(World w, String own) throws IOException {
        InitProducerIdResponseData[] r = new InitProducerIdResponseData[1];
        w.until("transactional id", () -> {
            r[0] = w.call(ApiKeys.INIT_PRODUCER_ID, 4, new InitProducerIdRequestData().setTransactionalId(own + "x").setTransactionTimeoutMs(900_000));
            return r[0].errorCode() == 0;
        });
        w.coordinator(own + "xg");
        return new Producer(own + "x", r[0].producerId(), r[0].producerEpoch());
    }

    private static Producer begin(World w, String own) throws IOException {
        Producer p = init(w, own);
        AddPartitionsToTxnResponseData r = w.call(ApiKeys.ADD_PARTITIONS_TO_TXN, 3, add(p, 0));
        w.ok(r.resultsByTopicV3AndBelow().iterator().next().resultsByPartition().iterator().next().partitionErrorCode(), "add");
        return p;
    }

    /** Ending this transaction writes no marker to a topic that other cases read. */
    private static Producer withOffsets(World w, String own) throws IOException {
        Producer p = init(w, own);
        AddOffsetsToTxnResponseData r = w.call(ApiKeys.ADD_OFFSETS_TO_TXN, 3, addOffsets(p));
        w.ok(r.errorCode(), "add offsets");
        return p;
    }

    /** The transaction's group has the member `m`, at epoch 2. */
    private static Template.Prepare withMember(Template.Prepare join) {
        return (w, own) -> {
            join.run(w, own + "x");
            return withOffsets(w, own);
        };
    }

    private static AddPartitionsToTxnRequestData.AddPartitionsToTxnTopicCollection topics(Integer... partitions) {
        var topics = new AddPartitionsToTxnRequestData.AddPartitionsToTxnTopicCollection();
        topics.add(new AddPartitionsToTxnRequestData.AddPartitionsToTxnTopic().setName(World.BASE).setPartitions(List.of(partitions)));
        return topics;
    }

    private static AddPartitionsToTxnRequestData add(Producer p, Integer... partitions) {
        return new AddPartitionsToTxnRequestData().setV3AndBelowTransactionalId(p.id).setV3AndBelowProducerId(p.producerId)
            .setV3AndBelowProducerEpoch(p.epoch).setV3AndBelowTopics(topics(partitions));
    }

    private static AddPartitionsToTxnRequestData verify(Producer p) {
        AddPartitionsToTxnRequestData r = new AddPartitionsToTxnRequestData();
        r.transactions().add(new AddPartitionsToTxnRequestData.AddPartitionsToTxnTransaction().setTransactionalId(p.id)
            .setProducerId(p.producerId).setProducerEpoch(p.epoch).setVerifyOnly(true).setTopics(topics(0, 1)));
        return r;
    }

    private static AddOffsetsToTxnRequestData addOffsets(Producer p) {
        return new AddOffsetsToTxnRequestData().setTransactionalId(p.id).setProducerId(p.producerId).setProducerEpoch(p.epoch).setGroupId(group(p));
    }

    private static String group(Producer p) { return p.id.replace("-unknown", "") + "g"; }

    private static EndTxnRequestData end(Producer p, boolean commit) {
        return new EndTxnRequestData().setTransactionalId(p.id).setProducerId(p.producerId).setProducerEpoch(p.epoch).setCommitted(commit);
    }

    private static TxnOffsetCommitRequestData offsets(World w, Producer p) {
        return offsets(w, p, World.BASE, 0);
    }

    private static TxnOffsetCommitRequestData offsets(World w, Producer p, String topic, int index) {
        var partition = new TxnOffsetCommitRequestData.TxnOffsetCommitRequestPartition().setPartitionIndex(index).setCommittedOffset(4);
        return new TxnOffsetCommitRequestData().setTransactionalId(p.id).setProducerId(p.producerId).setProducerEpoch(p.epoch).setGroupId(group(p))
            .setTopics(List.of(new TxnOffsetCommitRequestData.TxnOffsetCommitRequestTopic().setName(topic).setTopicId(w.id(topic)).setPartitions(List.of(partition))));
    }

    private static WriteTxnMarkersRequestData marker(String topic) {
        var partitions = new WriteTxnMarkersRequestData.WritableTxnMarkerTopic().setName(topic).setPartitionIndexes(List.of(0));
        return new WriteTxnMarkersRequestData().setMarkers(List.of(new WriteTxnMarkersRequestData.WritableTxnMarker().setProducerId(77).setTopics(List.of(partitions))));
    }
}
