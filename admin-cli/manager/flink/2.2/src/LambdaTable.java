package millrace.flink;

import java.net.URI;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.ConfigOptions;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.format.EncodingFormat;
import org.apache.flink.table.connector.sink.DynamicTableSink;
import org.apache.flink.table.connector.sink.SinkV2Provider;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.factories.DynamicTableSinkFactory;
import org.apache.flink.table.factories.FactoryUtil;
import org.apache.flink.table.factories.SerializationFormatFactory;
import org.apache.flink.table.types.DataType;

/** The connector `lambda`, which writes rows to a function. */
final class LambdaTable implements DynamicTableSinkFactory {
    static final String CONNECTOR = "lambda";

    private static final ConfigOption<String> FUNCTION = text("function");
    private static final ConfigOption<String> ENDPOINT = text("aws.endpoint");
    private static final ConfigOption<String> REGION = text("aws.region");
    private static final ConfigOption<Duration> RETRY_TIMEOUT =
            ConfigOptions.key("sink.retry.timeout").durationType().defaultValue(Duration.ofMinutes(5));

    private static ConfigOption<String> text(String key) {
        return ConfigOptions.key(key).stringType().noDefaultValue();
    }

    @Override
    public DynamicTableSink createDynamicTableSink(Context context) {
        FactoryUtil.TableFactoryHelper helper = FactoryUtil.createTableFactoryHelper(this, context);
        var format = helper.discoverEncodingFormat(SerializationFormatFactory.class, FactoryUtil.FORMAT);
        helper.validate();

        ReadableConfig options = helper.getOptions();
        String region = options.getOptional(REGION)
                .or(() -> variable("AWS_REGION"))
                .or(() -> variable("AWS_DEFAULT_REGION"))
                .orElse("us-east-1");
        var function = new LambdaClient.Function(endpoint(options), options.get(FUNCTION), region);
        return new Table(function, format, context.getPhysicalRowDataType(), options.get(RETRY_TIMEOUT));
    }

    /** There is no default, so rows never leave for AWS by accident. */
    private static URI endpoint(ReadableConfig options) {
        String url = options.getOptional(ENDPOINT)
                .or(() -> variable("AWS_ENDPOINT_URL_LAMBDA"))
                .or(() -> variable("AWS_ENDPOINT_URL"))
                .orElse("");
        if (!url.matches("https?://[^/?#@\\s]+(/[^?#\\s]*)?")) {
            throw new ValidationException(
                    "a lambda table needs an http or https URL in 'aws.endpoint' or AWS_ENDPOINT_URL_LAMBDA");
        }
        return URI.create(url.replaceFirst("/+$", ""));
    }

    private static Optional<String> variable(String name) {
        return Optional.of(Objects.requireNonNullElse(System.getenv(name), "")).filter(value -> !value.isEmpty());
    }

    @Override
    public String factoryIdentifier() {
        return CONNECTOR;
    }

    @Override
    public Set<ConfigOption<?>> requiredOptions() {
        return Set.of(FUNCTION, FactoryUtil.FORMAT);
    }

    @Override
    public Set<ConfigOption<?>> optionalOptions() {
        return Set.of(ENDPOINT, REGION, RETRY_TIMEOUT);
    }

    private record Table(
            LambdaClient.Function function,
            EncodingFormat<SerializationSchema<RowData>> format,
            DataType row,
            Duration retryTimeout)
            implements DynamicTableSink {

        @Override
        public ChangelogMode getChangelogMode(ChangelogMode requested) {
            return format.getChangelogMode();
        }

        @Override
        public SinkRuntimeProvider getSinkRuntimeProvider(DynamicTableSink.Context context) {
            return SinkV2Provider.of(new LambdaSink(function, format.createRuntimeEncoder(context, row), retryTimeout));
        }

        @Override
        public DynamicTableSink copy() {
            return this;
        }

        @Override
        public String asSummaryString() {
            return "Lambda function " + function.name();
        }
    }
}
