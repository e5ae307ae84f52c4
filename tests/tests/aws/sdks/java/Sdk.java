import java.net.URI;
import java.math.BigInteger;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.core.interceptor.Context;
import software.amazon.awssdk.core.interceptor.ExecutionAttributes;
import software.amazon.awssdk.core.interceptor.ExecutionInterceptor;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisClient;
import software.amazon.awssdk.services.kinesis.model.ConsumerStatus;
import software.amazon.awssdk.services.kinesis.model.PutRecordsRequestEntry;
import software.amazon.awssdk.services.kinesis.model.PutRecordsResultEntry;
import software.amazon.awssdk.services.kinesis.model.Record;
import software.amazon.awssdk.services.kinesis.model.ResourceNotFoundException;
import software.amazon.awssdk.services.kinesis.model.ShardIteratorType;
import software.amazon.awssdk.services.kinesis.model.SubscribeToShardEvent;
import software.amazon.awssdk.services.kinesis.model.SubscribeToShardRequest;
import software.amazon.awssdk.services.kinesis.model.SubscribeToShardResponseHandler;

/** The synchronous client (CBOR) on the first node, and the asynchronous one (HTTP/2) on the last. */
public final class Sdk {
    private static final String STREAM = "java";
    private static final String SHARD = "shardId-000000000000";
    private static final Set<String> RESPONSE_TYPES = ConcurrentHashMap.newKeySet();

    private Sdk() {}

    public static void main(String[] args) throws Exception {
        List<URI> nodes = List.of(System.getenv("AWS_ENDPOINTS").split(",")).stream().map(URI::create).toList();
        ExecutionInterceptor recordType = new ExecutionInterceptor() {
            @Override
            public void afterTransmission(Context.AfterTransmission context, ExecutionAttributes attributes) {
                context.httpResponse().firstMatchingHeader("Content-Type").ifPresent(RESPONSE_TYPES::add);
            }
        };
        try (KinesisClient sync = KinesisClient.builder().endpointOverride(nodes.get(0))
                .overrideConfiguration(c -> c.addExecutionInterceptor(recordType)).build();
            KinesisAsyncClient async = KinesisAsyncClient.builder().endpointOverride(nodes.get(nodes.size() - 1)).build()) {
            String arn = create(sync);
            putAndGet(sync, async);
            subscribe(sync, async, arn);
            sync.deleteStream(r -> r.streamName(STREAM).enforceConsumerDeletion(true));
            async.waiter().waitUntilStreamNotExists(r -> r.streamName(STREAM)).join();
            same(Set.of("application/x-amz-cbor-1.1"), RESPONSE_TYPES);
        }
    }

    private static String create(KinesisClient sync) {
        sync.createStream(r -> r.streamName(STREAM).shardCount(1));
        var stream = sync.waiter().waitUntilStreamExists(r -> r.streamName(STREAM)).matched().response().orElseThrow();
        isRecent(stream.streamDescription().streamCreationTimestamp());
        try {
            sync.listShards(r -> r.streamName("absent"));
            throw new AssertionError("an absent stream has shards");
        } catch (ResourceNotFoundException error) {
            same(true, error.awsErrorDetails().errorMessage().contains("absent") && error.requestId() != null);
        }
        return stream.streamDescription().streamARN();
    }

    private static void putAndGet(KinesisClient sync, KinesisAsyncClient async) {
        // 5 MB, which is more than HTTP/2's initial window.
        var entries = IntStream.range(0, 500)
            .mapToObj(n -> PutRecordsRequestEntry.builder().partitionKey("ключ " + n).data(data(n, 10_000)).build()).toList();
        var put = async.putRecords(r -> r.streamName(STREAM).records(entries)).join();
        same(0, put.failedRecordCount());
        List<Record> read = new ArrayList<>();
        String iterator = sync.getShardIterator(r -> r.streamName(STREAM).shardId(SHARD)
            .shardIteratorType(ShardIteratorType.TRIM_HORIZON)).shardIterator();
        for (int page = 0; page < 100 && read.size() < entries.size(); page++) {
            String at = iterator;
            var response = page % 2 == 0
                ? sync.getRecords(r -> r.shardIterator(at).limit(200)) : async.getRecords(r -> r.shardIterator(at)).join();
            read.addAll(response.records());
            iterator = response.nextShardIterator();
        }
        same(true, entries.stream().map(e -> List.of(e.partitionKey(), e.data())).toList()
            .equals(read.stream().map(r -> List.of(r.partitionKey(), r.data())).toList()));
        same(put.records().stream().map(PutRecordsResultEntry::sequenceNumber).toList(),
            read.stream().map(Record::sequenceNumber).toList());

        // A timestamp that is misread by a factor of 1,000 selects the first record, or is refused.
        Instant last = read.get(read.size() - 1).approximateArrivalTimestamp();
        isRecent(last);
        while (!Instant.now().isAfter(last.plusMillis(2))) {
            Thread.onSpinWait();
        }
        sync.putRecord(r -> r.streamName(STREAM).partitionKey("k").data(data(1, 1)));
        String later = sync.getShardIterator(r -> r.streamName(STREAM).shardId(SHARD)
            .shardIteratorType(ShardIteratorType.AT_TIMESTAMP).timestamp(last.plusMillis(1))).shardIterator();
        same(List.of(data(1, 1)), sync.getRecords(r -> r.shardIterator(later)).records().stream().map(Record::data).toList());
    }

    private static void subscribe(KinesisClient sync, KinesisAsyncClient async, String arn) throws Exception {
        String consumer = sync.registerStreamConsumer(r -> r.streamARN(arn).consumerName("reader")).consumer().consumerARN();
        while (sync.describeStreamConsumer(r -> r.consumerARN(consumer)).consumerDescription().consumerStatus()
            != ConsumerStatus.ACTIVE) {
            Thread.sleep(20);
        }
        BlockingQueue<SubscribeToShardEvent> events = new LinkedBlockingQueue<>();
        Instant yesterday = Instant.now().minus(Duration.ofHours(20));
        var request = SubscribeToShardRequest.builder().consumerARN(consumer).shardId(SHARD)
            .startingPosition(p -> p.type(ShardIteratorType.AT_TIMESTAMP).timestamp(yesterday)).build();
        var handler = SubscribeToShardResponseHandler.builder().subscriber(e -> events.add((SubscribeToShardEvent) e));
        CompletableFuture<Void> subscription = async.subscribeToShard(request, handler.build());
        List<Record> read = new ArrayList<>();
        while (read.size() < 501) {
            SubscribeToShardEvent event = events.poll(60, TimeUnit.SECONDS);
            if (event == null) {
                throw new AssertionError("no event; the subscription is " + subscription);
            }
            Objects.requireNonNull(event.continuationSequenceNumber());
            read.addAll(event.records());
        }
        same(List.of(501, data(499, 10_000)), List.of(read.size(), read.get(499).data()));
        isRecent(read.get(0).approximateArrivalTimestamp());

        sync.putRecord(r -> r.streamName(STREAM).partitionKey("k").data(data(2, 1)));
        sync.splitShard(r -> r.streamName(STREAM).shardToSplit(SHARD).newStartingHashKey(BigInteger.TWO.pow(127).toString()));
        subscription.get(60, TimeUnit.SECONDS);
        List<SubscribeToShardEvent> rest = List.copyOf(events);
        same(List.of(data(2, 1)), rest.stream().flatMap(e -> e.records().stream()).map(Record::data).toList());
        SubscribeToShardEvent end = rest.get(rest.size() - 1);
        same(null, end.continuationSequenceNumber());
        same(List.of(List.of(SHARD), List.of(SHARD)), end.childShards().stream().map(c -> c.parentShards()).toList());
    }

    private static SdkBytes data(int number, int length) {
        byte[] bytes = new byte[length];
        java.util.Arrays.fill(bytes, (byte) number);
        return SdkBytes.fromByteArray(bytes);
    }

    private static void isRecent(Instant time) {
        if (Duration.between(time, Instant.now()).abs().toMinutes() > 5) {
            throw new AssertionError("not recent: " + time);
        }
    }

    private static void same(Object expected, Object found) {
        if (!Objects.equals(expected, found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }
}
