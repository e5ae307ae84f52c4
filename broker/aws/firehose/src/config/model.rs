//! The members, bounds and defaults of sources and destinations, from botocore's service model. URLs are less strict
//! than there, because self-hosted servers use plain HTTP and any host name.

use crate::shape::Shape::{Bool, Enum, Int, List, Pattern, Struct, Text, TextMap, Time, Unsupported};
use crate::shape::{Member, Shape, default, optional, required};

const ROLE: Shape = Pattern(512, r"arn:.*:iam::\d{12}:role/[a-zA-Z_0-9+=,.@\-_/]+");
const NAME: Shape = Text(1, 1024);
const MAX_PROCESSORS: usize = 6;
const MAX_PARAMETERS: usize = 11;
const MAX_TIMESTAMP_FORMATS: usize = 20;

pub const SOURCES: Shape = Struct(&[&[
    default(
        "DeliveryStreamType",
        Enum(&["DirectPut", "KinesisStreamAsSource", "MSKAsSource", "DatabaseAsSource"]),
        r#""DirectPut""#,
    ),
    optional("DirectPutSourceConfiguration", Struct(&[&[required("ThroughputHintInMBs", Int(1, 100))]])),
    optional("KinesisStreamSourceConfiguration", STREAM_SOURCE),
    optional("MSKSourceConfiguration", KAFKA_SOURCE),
    optional("DatabaseSourceConfiguration", Unsupported("capture changes into a topic with Kafka Connect")),
    optional("DeliveryStreamEncryptionConfigurationInput", Unsupported(NO_ENCRYPTION)),
]]);

pub const NO_ENCRYPTION: &str = "Millrace does not encrypt stored records; encrypt the brokers' volumes instead";

const STREAM_SOURCE: Shape = Struct(&[&[
    required("KinesisStreamARN", Pattern(512, r"arn:.*:kinesis:[a-zA-Z0-9\-]+:\d{12}:stream/[a-zA-Z0-9_.-]+")),
    required("RoleARN", ROLE),
]]);

const KAFKA_SOURCE: Shape = Struct(&[&[
    required("MSKClusterARN", Pattern(512, "arn:.*")),
    required("TopicName", Pattern(255, r"[a-zA-Z0-9._\-]+")),
    required(
        "AuthenticationConfiguration",
        Struct(&[&[required("RoleARN", ROLE), required("Connectivity", Enum(&["PUBLIC", "PRIVATE"]))]]),
    ),
    optional("ReadFromTimestamp", Time),
]]);

/// `BufferingHints` with the maximum size in MiB, and the maximum and default interval in seconds.
macro_rules! buffering {
    ($size:literal, $interval:literal, $default_interval:literal) => {
        default(
            "BufferingHints",
            Struct(&[&[
                default("SizeInMBs", Int(1, $size), "5"),
                default("IntervalInSeconds", Int(0, $interval), $default_interval),
            ]]),
            "{}",
        )
    };
}

const RETRY: Member = default("RetryOptions", Struct(&[&[default("DurationInSeconds", Int(0, 7200), "300")]]), "{}");

const LOGGING: Member = default(
    "CloudWatchLoggingOptions",
    Struct(&[&[
        default("Enabled", Bool, "false"),
        optional("LogGroupName", Text(0, 512)),
        optional("LogStreamName", Text(0, 512)),
    ]]),
    "{}",
);

const SECRETS_MANAGER: Member = optional("SecretsManagerConfiguration", Struct(&[&[required("Enabled", Bool)]]));

const PARAMETER: Shape = Struct(&[&[
    required(
        "ParameterName",
        Enum(&[
            "LambdaArn",
            "NumberOfRetries",
            "MetadataExtractionQuery",
            "JsonParsingEngine",
            "RoleArn",
            "BufferSizeInMBs",
            "BufferIntervalInSeconds",
            "SubRecordType",
            "Delimiter",
            "CompressionFormat",
            "DataMessageExtraction",
        ]),
    ),
    required("ParameterValue", Text(1, 5120)),
]]);

const PROCESSOR: Shape = Struct(&[&[
    required(
        "Type",
        Enum(&[
            "RecordDeAggregation",
            "Decompression",
            "CloudWatchLogProcessing",
            "Lambda",
            "MetadataExtraction",
            "AppendDelimiterToRecord",
        ]),
    ),
    optional("Parameters", List(&PARAMETER, MAX_PARAMETERS)),
]]);

const PROCESSING: Member = optional(
    "ProcessingConfiguration",
    Struct(&[&[default("Enabled", Bool, "false"), default("Processors", List(&PROCESSOR, MAX_PROCESSORS), "[]")]]),
);

const ENCRYPTION: Shape = Struct(&[&[
    default("NoEncryptionConfig", Enum(&["NoEncryption"]), r#""NoEncryption""#),
    optional("KMSEncryptionConfig", Unsupported("set default encryption on the bucket instead")),
]]);

const S3_MEMBERS: &[Member] = &[
    required("RoleARN", ROLE),
    // A bucket is also a folder name, and names that start with a dot are reserved.
    required("BucketARN", Pattern(2048, r"arn:[^:]*:s3:::[a-zA-Z0-9_][a-zA-Z0-9_.\-]{0,254}")),
    optional("Prefix", Text(0, 1024)),
    optional("ErrorOutputPrefix", Text(0, 1024)),
    buffering!(128, 900, "300"),
    default(
        "CompressionFormat",
        Enum(&["UNCOMPRESSED", "GZIP", "ZIP", "Snappy", "HADOOP_SNAPPY"]),
        r#""UNCOMPRESSED""#,
    ),
    default("EncryptionConfiguration", ENCRYPTION, "{}"),
    LOGGING,
];

pub const S3: Shape = Struct(&[S3_MEMBERS]);

const BACKUP: &[Member] =
    &[default("S3BackupMode", Enum(&["Disabled", "Enabled"]), r#""Disabled""#), optional("S3BackupConfiguration", S3)];

const SCHEMA: Shape = Struct(&[&[
    optional("RoleARN", NAME),
    optional("CatalogId", NAME),
    optional("DatabaseName", NAME),
    optional("TableName", NAME),
    optional("Region", NAME),
    default("VersionId", NAME, r#""LATEST""#),
]]);

const DESERIALIZER: Shape = Struct(&[&[
    optional(
        "OpenXJsonSerDe",
        Struct(&[&[
            optional("ConvertDotsInJsonKeysToUnderscores", Bool),
            optional("CaseInsensitive", Bool),
            optional("ColumnToJsonKeyMappings", TextMap),
        ]]),
    ),
    optional("HiveJsonSerDe", Struct(&[&[optional("TimestampFormats", List(&NAME, MAX_TIMESTAMP_FORMATS))]])),
]]);

const SERIALIZER: Shape = Struct(&[&[
    optional(
        "ParquetSerDe",
        Struct(&[&[
            optional("BlockSizeBytes", Int(67_108_864, i32::MAX as i64)),
            optional("PageSizeBytes", Int(65_536, i32::MAX as i64)),
            optional("Compression", Enum(&["UNCOMPRESSED", "GZIP", "SNAPPY"])),
            optional("EnableDictionaryCompression", Bool),
            optional("MaxPaddingBytes", Int(0, i32::MAX as i64)),
            optional("WriterVersion", Enum(&["V1", "V2"])),
        ]]),
    ),
    optional("OrcSerDe", Unsupported("use ParquetSerDe")),
]]);

const CONVERSION: Shape = Struct(&[&[
    optional("SchemaConfiguration", SCHEMA),
    optional("InputFormatConfiguration", Struct(&[&[optional("Deserializer", DESERIALIZER)]])),
    optional("OutputFormatConfiguration", Struct(&[&[optional("Serializer", SERIALIZER)]])),
    default("Enabled", Bool, "true"),
]]);

pub const EXTENDED_S3: Shape = Struct(&[
    S3_MEMBERS,
    BACKUP,
    &[
        PROCESSING,
        optional("DataFormatConversionConfiguration", CONVERSION),
        optional("DynamicPartitioningConfiguration", Struct(&[&[RETRY, default("Enabled", Bool, "false")]])),
        optional("FileExtension", Pattern(128, r"|\.[0-9a-z!\-_.*'()]+")),
        optional("CustomTimeZone", Pattern(50, r"[a-zA-Z/_\-]*")),
    ],
]);

/// What all destinations but S3 have.
const COMMON: &[Member] = &[required("S3Configuration", S3), PROCESSING, LOGGING];

const COPY_COMMAND: Shape = Struct(&[&[
    required("DataTableName", Text(1, 512)),
    optional("DataTableColumns", Text(0, 10_240)),
    optional("CopyOptions", Text(0, 10_240)),
]]);

pub const REDSHIFT: Shape = Struct(&[
    COMMON,
    BACKUP,
    &[
        required("RoleARN", ROLE),
        required("ClusterJDBCURL", Text(1, 512)),
        required("CopyCommand", COPY_COMMAND),
        optional("Username", Text(1, 512)),
        optional("Password", Text(6, 512)),
        default("RetryOptions", Struct(&[&[default("DurationInSeconds", Int(0, 7200), "3600")]]), "{}"),
        SECRETS_MANAGER,
    ],
]);

pub const OPENSEARCH: Shape = Struct(&[
    COMMON,
    &[
        required("RoleARN", ROLE),
        optional("DomainARN", Pattern(512, r"arn:.*:es:[a-zA-Z0-9\-]+:\d{12}:domain/[a-z][-0-9a-z]{2,27}")),
        optional("ClusterEndpoint", Text(1, 512)),
        required("IndexName", Text(1, 80)),
        optional("TypeName", Text(0, 100)),
        default(
            "IndexRotationPeriod",
            Enum(&["NoRotation", "OneHour", "OneDay", "OneWeek", "OneMonth"]),
            r#""OneDay""#,
        ),
        buffering!(100, 900, "300"),
        RETRY,
        default("S3BackupMode", Enum(&["FailedDocumentsOnly", "AllDocuments"]), r#""FailedDocumentsOnly""#),
        optional("VpcConfiguration", Unsupported("the brokers connect from their own network")),
        optional(
            "DocumentIdOptions",
            Struct(&[&[required("DefaultDocumentIdFormat", Enum(&["FIREHOSE_DEFAULT", "NO_DOCUMENT_ID"]))]]),
        ),
    ],
]);

pub const SPLUNK: Shape = Struct(&[
    COMMON,
    &[
        required("HECEndpoint", Text(0, 2048)),
        required("HECEndpointType", Enum(&["Raw", "Event"])),
        optional("HECToken", Text(0, 2048)),
        default("HECAcknowledgmentTimeoutInSeconds", Int(180, 600), "180"),
        buffering!(5, 60, "60"),
        RETRY,
        default("S3BackupMode", Enum(&["FailedEventsOnly", "AllEvents"]), r#""FailedEventsOnly""#),
        SECRETS_MANAGER,
    ],
]);

const ENDPOINT: Shape =
    Struct(&[&[required("Url", Text(1, 1000)), optional("Name", Text(1, 256)), optional("AccessKey", Text(0, 4096))]]);

const ATTRIBUTE: Shape =
    Struct(&[&[required("AttributeName", Text(1, 256)), required("AttributeValue", Text(0, 1024))]]);

const REQUEST: Shape = Struct(&[&[
    default("ContentEncoding", Enum(&["NONE", "GZIP"]), r#""NONE""#),
    default("CommonAttributes", List(&ATTRIBUTE, 50), "[]"),
]]);

pub const HTTP_ENDPOINT: Shape = Struct(&[
    COMMON,
    &[
        required("EndpointConfiguration", ENDPOINT),
        default("RequestConfiguration", REQUEST, "{}"),
        optional("RoleARN", ROLE),
        buffering!(64, 900, "300"),
        RETRY,
        default("S3BackupMode", Enum(&["FailedDataOnly", "AllData"]), r#""FailedDataOnly""#),
        SECRETS_MANAGER,
    ],
]);
