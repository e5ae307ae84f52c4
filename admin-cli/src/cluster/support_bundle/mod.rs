//! `millrace cluster support-bundle`.

mod archive;
mod collect;
mod metrics;
mod redact;

use std::path::PathBuf;

use clap::Args;
use millrace_admin::program_version;
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Render, Row};
use crate::text::byte_size;
use crate::timestamp::now_ms;
use archive::Archive;
use collect::{Collection, Problem};

const MANIFEST: &str = "manifest.json";

/// Collect the state of the cluster into a ZIP archive for a support request.
///
/// It holds versions, diagnostics, topics, groups, settings, ACLs, the quorum, disks, operations and metrics, but no
/// secrets and no records. --timeout limits the whole collection. What cannot be collected is listed in the output and
/// in manifest.json. The exit code is 5 if no broker could be reached.
#[derive(Debug, Args)]
pub struct SupportBundle {
    /// The archive to create
    file: PathBuf,
}

#[derive(Debug, Serialize)]
struct Manifest {
    /// The release of this command.
    millrace: &'static str,
    created_ms: i64,
    files: Vec<String>,
    /// Why files are missing or incomplete.
    problems: Vec<Problem>,
}

#[derive(Debug, Serialize)]
pub struct Written {
    file: PathBuf,
    bytes: u64,
    #[serde(flatten)]
    manifest: Manifest,
}

impl Row for Problem {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("MISSING OR INCOMPLETE", |problem| problem.file.clone());
        columns.text("CAUSE", |problem| problem.cause.clone());
    }
}

impl Render for Written {
    fn page(&self, page: &mut Page) {
        let files = self.manifest.files.len();
        page.line(format_args!("{}: {files} file(s) collected, {}", self.file.display(), byte_size(self.bytes)));
        page.section(&self.manifest.problems);
    }

    fn names(&self) -> Vec<String> {
        vec![self.file.display().to_string()]
    }
}

impl Subcommand for SupportBundle {
    type Output = Written;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster support-bundle support.zip --timeout 60")];

    async fn run(self, cx: &mut Cx) -> Result<Written, Error> {
        let config = cx.access().client_config()?;
        let mut archive = Archive::create(&self.file)?;
        let created_ms = now_ms();

        let Collection { files, problems, unreachable } = Collection::run(cx, config).await;
        if let Some(error) = &unreachable {
            cx.report_error(error);
        }

        for (name, content) in &files {
            archive.add(name, content)?;
        }
        let manifest =
            Manifest { millrace: program_version::get(), created_ms, files: files.into_keys().collect(), problems };
        let text = serde_json::to_string_pretty(&manifest).map_err(|error| Error::failed(error.to_string(), ""))?;
        archive.add(MANIFEST, &text)?;

        Ok(Written { bytes: archive.finish()?, file: self.file, manifest })
    }
}
