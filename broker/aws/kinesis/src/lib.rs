//! Kinesis Data Streams on Kafka topics. See `README.md`.
