//! The embedded templates and assets.

use std::borrow::Cow;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::LazyLock;

macro_rules! embed {
    ($directory:literal: $($name:literal)*) => {
        &[$(($name, include_str!(concat!("../", $directory, "/", $name)))),*]
    };
}

type Files = &'static [(&'static str, &'static str)];

const ASSETS: Files = embed!("assets": "console.css" "console.js" "icon.svg" "theme.js");

/// The query string of every asset's URL. It changes with their contents, so browsers may cache them.
pub static ASSET_VERSION: LazyLock<String> =
    LazyLock::new(|| format!("{:x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(ASSETS)));

pub const TEMPLATES: Files = embed!("templates":
    "acls.html" "aws_consumer.html" "delivery_streams.html" "error.html" "group.html" "groups.html" "health.html" "layout.html"
    "macros.html" "overview.html" "plots.html" "quotas.html" "record.html" "records.html" "reset_offsets.html"
    "sign_in.html" "stream.html" "streams.html" "topic.html" "topic_consumers.html" "topic_layout.html"
    "topic_settings.html" "topics.html" "transactions.html" "users.html" "video.html" "video_streams.html"
    "broker.html" "broker_layout.html" "broker_settings.html" "delete_records.html" "operations.html"
    "schema.html" "schemas.html" "links.html"
);

/// A debug build reads the files from the crate directory in this variable on every request, so edits need no rebuild.
pub fn source_directory() -> Option<String> {
    std::env::var("MILLRACE_CONSOLE_SOURCE").ok().filter(|_| cfg!(debug_assertions))
}

fn read(files: Files, directory: &str, name: &str) -> Option<Cow<'static, str>> {
    let (_, embedded) = files.iter().find(|(known, _)| *known == name)?;
    let edited = source_directory().and_then(|root| std::fs::read_to_string(format!("{root}/{directory}/{name}")).ok());
    Some(edited.map_or(Cow::Borrowed(*embedded), Cow::Owned))
}

/// The content type and the text.
pub fn asset(name: &str) -> Option<(&'static str, Cow<'static, str>)> {
    let content_type = match name.rsplit_once('.')?.1 {
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    };
    Some((content_type, read(ASSETS, "assets", name)?))
}

pub fn template(name: &str) -> Option<String> {
    read(TEMPLATES, "templates", name).map(Cow::into_owned)
}
