package millrace.flink;

import java.io.IOException;
import java.io.InputStream;
import java.io.Serializable;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.commons.lang3.StringUtils;
import software.amazon.awssdk.http.ContentStreamProvider;
import software.amazon.awssdk.http.SdkHttpMethod;
import software.amazon.awssdk.http.SdkHttpRequest;
import software.amazon.awssdk.http.auth.aws.signer.AwsV4HttpSigner;
import software.amazon.awssdk.identity.spi.AwsCredentialsIdentity;
import software.amazon.awssdk.identity.spi.AwsSessionCredentialsIdentity;

/** Calls Lambda's Invoke. The key comes from the environment of the process that sends, so no job contains it. */
final class LambdaClient {
    private static final Duration CONNECT_TIMEOUT = Duration.ofSeconds(10);
    private static final Duration TIMEOUT = Duration.ofMinutes(5);
    private static final int MAX_RESPONSE_BYTES = 6 << 20;
    private static final int MAX_ERROR_CHARS = 300;

    record Function(URI endpoint, String name, String region) implements Serializable {}

    private final Function function;
    private final URI uri;
    private final HttpClient http = HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .connectTimeout(CONNECT_TIMEOUT)
            .build();

    LambdaClient(Function function) {
        this.function = function;
        String name = URLEncoder.encode(function.name(), StandardCharsets.UTF_8);
        uri = URI.create(function.endpoint() + "/2015-03-31/functions/" + name + "/invocations");
    }

    /** Returns the function's result. */
    byte[] invoke(byte[] event) throws IOException, InterruptedException {
        HttpRequest.Builder request =
                HttpRequest.newBuilder(uri).timeout(TIMEOUT).POST(HttpRequest.BodyPublishers.ofByteArray(event));
        signature(event).forEach((name, values) -> {
            // The client sets this one itself.
            if (!name.equalsIgnoreCase("host")) {
                request.header(name, values.get(0));
            }
        });

        HttpResponse<InputStream> response = http.send(request.build(), HttpResponse.BodyHandlers.ofInputStream());
        try (InputStream stream = response.body()) {
            byte[] body = stream.readNBytes(MAX_RESPONSE_BYTES);
            boolean hasFailed = response.headers().firstValue("x-amz-function-error").isPresent();
            if (response.statusCode() == 200 && !hasFailed) {
                return body;
            }

            String text = StringUtils.abbreviate(new String(body, StandardCharsets.UTF_8), MAX_ERROR_CHARS);
            throw new IOException((hasFailed ? "it failed" : "HTTP " + response.statusCode()) + ": " + text);
        }
    }

    /** Empty without a key, which AWS's runtime interface emulator does not need. */
    private Map<String, List<String>> signature(byte[] event) {
        String id = System.getenv("AWS_ACCESS_KEY_ID");
        String secret = System.getenv("AWS_SECRET_ACCESS_KEY");
        String token = System.getenv("AWS_SESSION_TOKEN");
        if (StringUtils.isAnyEmpty(id, secret)) {
            return Map.of();
        }

        AwsCredentialsIdentity key = StringUtils.isEmpty(token)
                ? AwsCredentialsIdentity.create(id, secret)
                : AwsSessionCredentialsIdentity.create(id, secret, token);
        SdkHttpRequest request =
                SdkHttpRequest.builder().method(SdkHttpMethod.POST).uri(uri).build();
        return AwsV4HttpSigner.create()
                .sign(signing -> signing.identity(key)
                        .request(request)
                        .payload(ContentStreamProvider.fromByteArrayUnsafe(event))
                        .putProperty(AwsV4HttpSigner.SERVICE_SIGNING_NAME, "lambda")
                        .putProperty(AwsV4HttpSigner.REGION_NAME, function.region()))
                .request()
                .headers();
    }
}
