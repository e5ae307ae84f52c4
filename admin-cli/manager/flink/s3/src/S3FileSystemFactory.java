package millrace.s3;

import java.net.URI;
import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.core.fs.FileSystemFactory;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.AwsCredentials;
import software.amazon.awssdk.auth.credentials.AwsSessionCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.core.checksums.RequestChecksumCalculation;
import software.amazon.awssdk.core.checksums.ResponseChecksumValidation;
import software.amazon.awssdk.http.urlconnection.UrlConnectionHttpClient;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.S3ClientBuilder;

/** Opens {@code s3://} with the variables that `analytics/s3_plugin.rs` sets. It looks for no other credentials. */
public final class S3FileSystemFactory implements FileSystemFactory {
    @Override
    public String getScheme() {
        return "s3";
    }

    @Override
    public FileSystem create(URI uri) {
        String region = variable("REGION");
        S3ClientBuilder client = S3Client.builder()
                .httpClientBuilder(UrlConnectionHttpClient.builder())
                .region(region == null ? Region.US_EAST_1 : Region.of(region))
                .credentialsProvider(StaticCredentialsProvider.create(credentials()))
                // Other servers than AWS's may lack these checksums.
                .requestChecksumCalculation(RequestChecksumCalculation.WHEN_REQUIRED)
                .responseChecksumValidation(ResponseChecksumValidation.WHEN_REQUIRED);

        String endpoint = variable("ENDPOINT_URL_S3");
        if (endpoint != null) {
            client.endpointOverride(URI.create(endpoint)).forcePathStyle(true);
        } else {
            // A job's own AWS_ENDPOINT_URL must not redirect its checkpoints.
            String host = "https://s3." + (region == null ? "us-east-1" : region) + ".amazonaws.com";
            client.endpointOverride(URI.create(host));
        }
        return new S3FileSystem(client.build(), uri.getAuthority());
    }

    private static AwsCredentials credentials() {
        String id = variable("ACCESS_KEY_ID");
        String secret = variable("SECRET_ACCESS_KEY");
        String token = variable("SESSION_TOKEN");
        return token == null ? AwsBasicCredentials.create(id, secret) : AwsSessionCredentials.create(id, secret, token);
    }

    private static String variable(String name) {
        return System.getenv("MILLRACE_AWS_" + name);
    }
}
