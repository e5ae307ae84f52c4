//! Reads a range of a stream, fragment by fragment.

use clap::Args;
use millrace_aws_client::Request;
use millrace_aws_model::Timestamp;
use millrace_aws_model::video_archive::{FragmentSelector, FragmentSelectorType, ListFragmentsInput, TimestampRange};
use millrace_aws_model::video_media::{GetMediaInput, StartSelector, StartSelectorType};
use millrace_video::matroska::{AWS_TAG_PREFIX, Cluster, ClusterCollector, Event, MediaError, Parser, read_tags};

use super::endpoint::{Endpoint, EndpointOptions, disconnected};
use crate::error::Error;
use crate::output::Progress;
use crate::text::visible;
use crate::timestamp::moment;

/// Selects fragments by the time at which they reached the broker.
#[derive(Debug, Args)]
pub struct Range {
    pub stream: String,

    /// Start at this time: 2026-01-31T12:00:00Z, a date, @MILLISECONDS or an age such as 2h [default: the oldest fragment]
    #[arg(long, value_name = "TIME", value_parser = moment)]
    from: Option<i64>,

    /// End at this time [default: the newest fragment]
    #[arg(long, value_name = "TIME", value_parser = moment)]
    to: Option<i64>,

    /// Keep waiting for new fragments
    #[arg(long, short, conflicts_with = "to")]
    follow: bool,

    #[command(flatten)]
    endpoint: EndpointOptions,
}

#[derive(Default)]
pub struct Tags {
    pub number: String,
    pub producer_ms: i64,
}

fn invalid_media(error: MediaError) -> Error {
    Error::failed(visible(error.message), "")
}

impl Tags {
    fn update(&mut self, element: &[u8]) -> Result<(), Error> {
        for (name, value) in read_tags(element).map_err(invalid_media)? {
            match name.strip_prefix(AWS_TAG_PREFIX) {
                Some("FRAGMENT_NUMBER") => self.number = value,
                Some("PRODUCER_TIMESTAMP") => {
                    self.producer_ms = (value.parse().unwrap_or(0.0) * 1000.0_f64).round() as i64
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Range {
    /// The server timestamp of the first fragment, the number of the last one, and the bytes of all.
    async fn measure(&self, endpoint: &Endpoint) -> Result<(Option<Timestamp>, Option<String>, u64), Error> {
        let range = TimestampRange {
            start_timestamp: Some(Timestamp(self.from.unwrap_or(0))),
            end_timestamp: Some(Timestamp(self.to.unwrap_or(i64::MAX))),
        };
        let selector = FragmentSelector {
            fragment_selector_type: Some(FragmentSelectorType::ServerTimestamp),
            timestamp_range: Some(range),
        };
        let mut input = ListFragmentsInput {
            stream_name: Some(self.stream.clone()),
            max_results: Some(1000),
            fragment_selector: Some(selector),
            ..Default::default()
        };

        let mut first = None;
        let mut last = None;
        let mut bytes = 0;

        loop {
            let listing = endpoint.call(&input).await?;
            for fragment in listing.fragments {
                first = first.or(Some(fragment.server_timestamp));
                last = Some(fragment.fragment_number);
                bytes += fragment.fragment_size_in_bytes as u64;
            }
            let Some(token) = listing.next_token else { return Ok((first, last, bytes)) };
            input.next_token = Some(token);
        }
    }

    /// Passes each fragment to `consume` until it returns false.
    pub async fn read(
        &self,
        shows_progress: bool,
        mut consume: impl FnMut(&Tags, Cluster) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let endpoint = self.endpoint.connect()?;
        let (first, last, total) = self.measure(&endpoint).await?;
        if first.is_none() && !self.follow {
            return Err(Error::failed(visible(format!("stream {} has no fragment in this range", self.stream)), ""));
        }

        let start_selector = StartSelector {
            start_selector_type: StartSelectorType::ServerTimestamp,
            start_timestamp: Some(first.or(self.from.map(Timestamp)).unwrap_or_default()),
            ..Default::default()
        };
        let mut input = GetMediaInput { stream_name: Some(self.stream.clone()), stream_arn: None, start_selector };
        let mut progress = shows_progress.then(|| Progress::bytes(total));
        let mut received = 0;
        let mut tags = Tags::default();

        loop {
            let mut response = endpoint.send(Request::new(&input)).await?;
            let mut parser = Parser::default();
            let mut collector = ClusterCollector::default();

            while let Some(bytes) = response.chunk().await.map_err(|error| disconnected(&error))? {
                parser.push(&bytes);
                received += bytes.len() as u64;
                if let Some(progress) = &mut progress {
                    progress.note(String::new(), total.max(received));
                    progress.at(received);
                }

                while let Some(event) = parser.next_event().map_err(invalid_media)? {
                    if let Event::Tags(element) = &event {
                        tags.update(element)?;
                    }
                    let Some(cluster) = collector.add(event).map_err(invalid_media)? else { continue };
                    if !consume(&tags, cluster)? || (!self.follow && last.as_ref() == Some(&tags.number)) {
                        return Ok(());
                    }
                    input.start_selector = StartSelector {
                        start_selector_type: StartSelectorType::FragmentNumber,
                        after_fragment_number: Some(tags.number.clone()),
                        ..Default::default()
                    };
                }
            }

            if !self.follow {
                return Err(Error::failed(
                    "the broker ended the response before the last fragment",
                    "Repeat the command.",
                ));
            }
        }
    }
}
