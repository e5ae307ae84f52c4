//! The services on `aws.listeners`. Without that setting, none of them runs.

pub mod cloudwatch;
pub mod consumers;
pub mod dynamodb;
pub mod firehose;
pub mod kinesis;
pub mod lambda;
pub mod port;
pub mod video;
