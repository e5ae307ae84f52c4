//! Automatic topic creation, which Kafka's console scripts ask for and `millrace` itself never does.

use clap::Args;
use millrace_client::topic_name;
use millrace_wire::messages::MetadataRequest;
use millrace_wire::messages::metadata_request::MetadataRequestTopic;

use crate::command::Cx;
use crate::error::Error;

#[derive(Debug, Clone, Copy, Args)]
pub struct AutoCreate {
    /// Let the broker create missing topics, if auto.create.topics.enable is set
    #[arg(long, hide = true, conflicts_with = "dry_run")]
    auto_create: bool,
}

impl AutoCreate {
    /// If the broker does not create a topic, the command's next request reports it as missing.
    pub async fn request(self, cx: &mut Cx, topics: &[String]) -> Result<(), Error> {
        if self.auto_create {
            let topics = topics.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
            let request = MetadataRequest::default().with_topics(Some(topics.collect()));
            cx.cluster().await?.send(&request.with_allow_auto_topic_creation(true)).await?;
        }
        Ok(())
    }
}
