import com.amazonaws.auth.AWSCredentialsProvider;
import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import com.amazonaws.kinesisvideo.parser.ebml.InputStreamParserByteSource;
import com.amazonaws.kinesisvideo.parser.mkv.Frame;
import com.amazonaws.kinesisvideo.parser.mkv.StreamingMkvReader;
import com.amazonaws.kinesisvideo.parser.utilities.FragmentMetadata;
import com.amazonaws.kinesisvideo.parser.utilities.FrameVisitor;
import com.amazonaws.kinesisvideo.parser.utilities.MkvTrackMetadata;
import com.amazonaws.services.kinesisvideo.AmazonKinesisVideoMediaClientBuilder;
import com.amazonaws.services.kinesisvideo.AmazonKinesisVideoPutMediaClientBuilder;
import com.amazonaws.services.kinesisvideo.PutMediaAckResponseHandler;
import com.amazonaws.services.kinesisvideo.model.AckEvent;
import com.amazonaws.services.kinesisvideo.model.FragmentTimecodeType;
import com.amazonaws.services.kinesisvideo.model.GetMediaRequest;
import com.amazonaws.services.kinesisvideo.model.PutMediaRequest;
import com.amazonaws.services.kinesisvideo.model.StartSelector;
import com.amazonaws.services.kinesisvideo.model.StartSelectorType;
import java.security.MessageDigest;
import java.util.Date;
import java.util.HexFormat;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/**
 * {@code Video put ENDPOINT STREAM} uploads standard input and prints the acknowledgements.
 * {@code Video get ENDPOINT STREAM FRAMES} prints that many frames, as the parser library finds them.
 */
public final class Video {
    private static final String REGION = "eu-west-1";
    private static final AWSCredentialsProvider KEYS = new EnvironmentVariableCredentialsProvider();

    private Video() {}

    public static void main(String[] args) throws Exception {
        if (args[0].equals("put")) {
            put(args[1], args[2]);
        } else {
            get(args[1], args[2], Integer.parseInt(args[3]));
        }
    }

    private static void put(String endpoint, String stream) {
        var done = new CompletableFuture<Void>();
        var request = new PutMediaRequest()
                .withStreamName(stream)
                .withFragmentTimecodeType(FragmentTimecodeType.RELATIVE)
                .withProducerStartTimestamp(new Date(1_700_000_000_000L))
                .withPayload(System.in);
        var client = AmazonKinesisVideoPutMediaClientBuilder.standard()
                .withRegion(REGION).withEndpoint(endpoint).withCredentials(KEYS).build();
        client.putMedia(request, new PutMediaAckResponseHandler() {
            @Override
            public void onAckEvent(AckEvent ack) {
                System.out.println("ack " + ack.getAckEventType() + " " + ack.getFragmentNumber() + " " + ack.getErrorId());
            }

            @Override
            public void onFailure(Throwable failure) {
                done.completeExceptionally(failure);
            }

            @Override
            public void onComplete() {
                done.complete(null);
            }
        });
        try {
            done.join();
        } finally {
            client.close();
        }
    }

    private static void get(String endpoint, String stream, int frames) throws Exception {
        var client = AmazonKinesisVideoMediaClientBuilder.standard()
                .withEndpointConfiguration(new EndpointConfiguration(endpoint, REGION)).withCredentials(KEYS).build();
        var start = new StartSelector().withStartSelectorType(StartSelectorType.EARLIEST);
        var media = client.getMedia(new GetMediaRequest().withStreamName(stream).withStartSelector(start)).getPayload();
        var sha256 = MessageDigest.getInstance("SHA-256");
        var visitor = FrameVisitor.create(new FrameVisitor.FrameProcessor() {
            private int seen;

            @Override
            public void process(Frame frame, MkvTrackMetadata track, Optional<FragmentMetadata> fragment) {
                sha256.update(frame.getFrameData());
                System.out.println("frame " + track.getTrackNumber() + " " + HexFormat.of().formatHex(sha256.digest()) + " "
                        + fragment.get().getFragmentNumberString() + " " + fragment.get().getProducerSideTimestampMillis());
                if (++seen == frames) {
                    System.exit(0);
                }
            }

            @Override
            public void close() {}
        });
        StreamingMkvReader.createDefault(new InputStreamParserByteSource(media)).apply(visitor);
        throw new AssertionError("the response ended early");
    }
}
