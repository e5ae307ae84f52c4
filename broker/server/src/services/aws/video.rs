//! Kinesis Video Streams.

use std::sync::Arc;

use millrace_metadata::document::VIDEO_TOPIC_PREFIX;
use millrace_tasks::restarting;
use millrace_video::{API, Settings, Video, rotate_keys};

use crate::error::StartError;
use crate::services::context::Context;
use crate::services::service::{Description, Health, Service};

#[derive(Default)]
pub struct Entry(Option<Arc<Video>>);

impl Service for Entry {
    fn describe(&self) -> Description {
        Description { name: "video streams", settings: &["aws.video."], reserved_topics: &[VIDEO_TOPIC_PREFIX] }
    }

    fn start(&mut self, cx: &mut Context<'_>) -> Result<(), StartError> {
        let Some(aws) = &mut cx.aws else { return Ok(()) };

        let settings = Settings {
            endpoint: cx.config.aws.video_endpoint.clone(),
            ffmpeg: cx.config.aws.video_ffmpeg.clone(),
            key_file: cx.config.aws.video_keys.clone(),
            volumes: aws.volumes,
            memory_limit: usize::try_from(cx.config.memory_limit).unwrap_or(usize::MAX),
        };
        let video = Video::new(aws.cluster.clone(), settings, cx.tasks.stop.clone());
        let video = video.map_err(|why| StartError::part("video streams", why))?;
        cx.tasks.background.spawn(restarting("video-key-rotation", video.clone(), rotate_keys));
        cx.started.video = Some(video.clone());

        aws.apis.push(API.serve(&video));
        self.0 = Some(video);
        Ok(())
    }

    fn health(&self) -> Health {
        Health::running_if(self.0.is_some())
    }
}
