//! DescribeProducers (KIP-664; `Partition.activeProducerState`): the active producers of partitions.

use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::image::Image;
use millrace_metadata::names::validate_topic_name;
use millrace_replica::ProducerInfo;
use millrace_security::{Granted, Operation};
use millrace_wire::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use millrace_wire::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};

use crate::convert::message_field;
use crate::{Cx, Response, error_codes};

/// Queries the partitions sequentially.
pub fn handle(
    cx: Cx,
    request: DescribeProducersRequest,
) -> impl Future<Output = Response<DescribeProducersResponse>> + Send + 'static {
    async move {
        let image = cx.broker.image();
        let mut response = DescribeProducersResponse::default();
        for topic in &request.topics {
            let mut out = TopicResponse::default();
            out.name = topic.name.clone();
            let granted = granted(&cx, &image, &topic.name);
            for index in &topic.partition_indexes {
                out.partitions.push(match &granted {
                    Err(error) => failed(*index, error),
                    Ok(topic) => match list(&cx, &image, topic, *index).await {
                        Ok(producers) => succeeded(*index, &producers),
                        Err(error) => failed(*index, &ApiError::new(error, "")),
                    },
                });
            }

            response.topics.push(out);
        }

        Response::Send(response)
    }
}

fn granted<'a>(cx: &Cx, image: &Image, topic: &'a str) -> Result<Granted<&'a str>, ApiError> {
    validate_topic_name(topic)?;
    let granted = cx.authorize_topic(Operation::Read, topic)?;
    image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(granted)
}

async fn list(cx: &Cx, image: &Image, topic: &Granted<&str>, index: i32) -> Result<Vec<ProducerInfo>, ErrorCode> {
    image.partition(topic, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = cx.partition(topic, index)?;
    partition.producers().await.map_err(|error| error_codes::read(&error))
}

fn succeeded(index: i32, producers: &[ProducerInfo]) -> PartitionResponse {
    let mut out = PartitionResponse::default();
    out.partition_index = index;
    out.active_producers = producers
        .iter()
        .map(|producer| {
            let mut state = ProducerState::default();
            state.producer_id = ProducerId(producer.id);
            state.producer_epoch = i32::from(producer.epoch);
            state.last_sequence = producer.last_sequence;
            state.last_timestamp = producer.last_timestamp;
            state.coordinator_epoch = producer.coordinator_epoch;
            state.current_txn_start_offset = producer.txn_start_offset;
            state
        })
        .collect();

    out
}

fn failed(index: i32, error: &ApiError) -> PartitionResponse {
    let mut out = PartitionResponse::default();
    out.partition_index = index;
    out.error_code = error.code.code();
    out.error_message = message_field(error);
    out
}

pub fn refuse(request: &DescribeProducersRequest, _version: i16, error: ErrorCode) -> DescribeProducersResponse {
    let error = ApiError::new(error, "");
    let mut response = DescribeProducersResponse::default();
    for topic in &request.topics {
        let mut out = TopicResponse::default();
        out.name = topic.name.clone();
        out.partitions = topic.partition_indexes.iter().map(|index| failed(*index, &error)).collect();
        response.topics.push(out);
    }
    response
}
