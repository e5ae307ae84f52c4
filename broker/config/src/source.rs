//! A raw value and where it was set.

use std::path::PathBuf;

/// Where a value comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    Default,
    File {
        path: PathBuf,
        line: usize,
    },
    Environment(String),
    Override,
    /// A default of the container image.
    Image,
    /// A revision of a cluster configuration, as `name:number`.
    Revision(String),
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Source::Default => f.write_str("default"),
            Source::File { path, line } => write!(f, "{} line {line}", path.display()),
            Source::Environment(name) => write!(f, "environment variable {name}"),
            Source::Override => f.write_str("--override"),
            Source::Image => f.write_str("default of the image"),
            Source::Revision(id) => write!(f, "configuration {id}"),
        }
    }
}

/// An explicitly set value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    pub value: String,
    pub source: Source,
}
