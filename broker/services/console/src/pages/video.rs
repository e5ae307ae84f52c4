//! Video streams, and a player for their newest media.

use millrace_admin::error::Error;
use millrace_metadata::document::VIDEO_TOPIC_PREFIX;
use serde::Serialize;

use crate::context::Cx;
use crate::host::ClipError;
use crate::params::invalid;
use crate::reply::Reply;
use crate::rights::{describable, require_read};
use crate::table::{Table, TablePage};

const DEFAULT_CLIP_SECONDS: u32 = 30;
const MAX_CLIP_SECONDS: u32 = 600;

#[derive(Serialize)]
struct PlayerPage {
    seconds: u32,
}

fn acl_name(stream: &str) -> String {
    format!("{VIDEO_TOPIC_PREFIX}{stream}")
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let streams = cx.host.video_streams();
    let acl_names: Vec<_> = streams.iter().map(|stream| acl_name(&stream.name)).collect();
    let allowed = describable(&cx.client, &acl_names).await?;
    let rows = streams.iter().filter(|stream| allowed.contains(&acl_name(&stream.name)));
    Reply::page("video_streams.html", TablePage { table: Table::new(rows.collect(), cx.params, "name")? })
}

/// The stream's name and the length of the clip, if the user may play it.
async fn authorize<'a>(cx: &Cx<'a>) -> Result<(&'a str, u32), Error> {
    let name = cx.params.required("name")?;
    let seconds = cx.params.number("seconds")?.unwrap_or(DEFAULT_CLIP_SECONDS);
    if !(1..=MAX_CLIP_SECONDS).contains(&seconds) {
        return Err(invalid("seconds", format!("must be between 1 and {MAX_CLIP_SECONDS}")));
    }
    require_read(&cx.client, &acl_name(name)).await?;
    Ok((name, seconds))
}

pub async fn player(cx: &Cx<'_>) -> Result<Reply, Error> {
    let (_, seconds) = authorize(cx).await?;
    Reply::page("video.html", PlayerPage { seconds })
}

pub async fn clip(cx: &Cx<'_>) -> Result<Reply, Error> {
    let (name, seconds) = authorize(cx).await?;
    let clip = cx.host.video_clip(name, seconds, &cx.session.principal, cx.holder.clone()).await;
    clip.map(Reply::Video).map_err(with_remedy)
}

fn with_remedy(error: ClipError) -> Error {
    match error {
        ClipError::NoMedia(why) => Error::failed(why, "`millrace video put` sends media to a stream."),
        ClipError::Unavailable(why) => Error::failed(why, "Try again. The overview shows the cluster's health."),
        ClipError::Denied(why) | ClipError::Unplayable(why) => Error::failed(why, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_depends_on_why_there_is_no_clip() {
        assert!(with_remedy(ClipError::NoMedia("why".into())).remedy().contains("video put"));
        assert!(with_remedy(ClipError::Unavailable("why".into())).remedy().contains("Try again"));
        assert_eq!(with_remedy(ClipError::Denied("why".into())).to_string(), "why");
        assert_eq!(with_remedy(ClipError::Unplayable("why".into())).to_string(), "why");
    }
}
