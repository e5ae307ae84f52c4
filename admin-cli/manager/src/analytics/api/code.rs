//! Receives and checks an application's SQL or jar.

use std::io::Read;
use std::path::Path;

use millrace_aws::{Blob, Error};
use millrace_aws_model::analytics as model;
use millrace_aws_model::required;
use tempfile::TempDir;

use super::request::{aws_error, one_of};
use crate::analytics::reconcile::Applications;
use crate::analytics::runner::{Job, Mode, Release};
use crate::analytics::session::{Event, Session};
use crate::analytics::spec::{Code, JARS, jar_file};
use crate::error::Context;
use crate::files;
use crate::source::{MAX_FILE_BYTES, Source};

const MAX_MANIFEST_BYTES: u64 = 1 << 20;
const STAGED: &str = "jar";

/// Code that has passed its checks.
pub enum Received {
    Sql(String),
    Jar { staged: TempDir, bytes: u64, source: Option<Source> },
}

fn invalid_code(message: impl Into<String>) -> Error {
    Error::new("CodeValidationException", message)
}

/// `current` supplies the parts of an S3 location that an update omits.
pub async fn receive(
    input: model::ApplicationCodeConfiguration,
    service: &Applications,
    current: Option<&Code>,
) -> Result<Option<Received>, Error> {
    let Some(model::CodeContent { text_content, zip_file_content, s3_content_location }) = input.code_content else {
        return Ok(None);
    };

    let expected = if text_content.is_some() { "PLAINTEXT" } else { "ZIPFILE" };
    input.code_content_type.map(|given| one_of("CodeContentType for this content", given, &[expected])).transpose()?;

    let (source, blob) = match (text_content, zip_file_content, s3_content_location) {
        (Some(sql), None, None) => return check_syntax(service, &sql).await.map(|()| Some(Received::Sql(sql))),
        (None, Some(blob), None) => (None, blob),
        (None, None, Some(location)) => (Some(source(location, current)?), Blob::default()),
        _ => return Err(Error::invalid_argument("Give one of TextContent, ZipFileContent and S3ContentLocation.")),
    };

    // Beside the applications, so that a rename moves it. The store removes this prefix after a crash.
    let staged = tempfile::Builder::new().prefix(".tmp-").tempdir_in(service.store.dir(""));
    let staged = staged.context("failed to store the jar").map_err(aws_error)?;
    let file = staged.path().join(STAGED);
    let mut bytes = blob.0.len() as u64;
    if let Some(source) = &source {
        bytes = source.copy_to(&file, MAX_FILE_BYTES).await.map_err(aws_error)?.bytes;
    }

    let is_uploaded = source.is_none();
    let check = move || {
        if is_uploaded {
            files::write(&file, blob.0)?;
        }
        Ok(has_main_class(&file))
    };

    if files::blocking(check).await.map_err(aws_error)? {
        Ok(Some(Received::Jar { staged, bytes, source }))
    } else {
        Err(invalid_code(
            "The code is not a jar whose manifest has a Main-Class. Python is not supported; send such a jar, or SQL.",
        ))
    }
}

fn source(input: model::S3ContentLocation, current: Option<&Code>) -> Result<Source, Error> {
    let (bucket, key) = match current {
        Some(Code::Jar { source: Some(source), .. }) => Some(source.location()).unzip(),
        _ => (None, None),
    };
    let bucket = required("bucketARN", input.bucket_arn.or(bucket))?;
    let key = required("fileKey", input.file_key.or(key))?;
    Source::new(&bucket, &key, input.object_version.as_deref().filter(|version| !version.is_empty())).map_err(aws_error)
}

impl Received {
    /// The code as it is once installed under `number`.
    pub fn code(&self, number: u64) -> Code {
        match self {
            Received::Sql(text) => Code::Sql(text.clone()),
            Received::Jar { bytes, source, .. } => Code::Jar { number, bytes: *bytes, source: source.clone() },
        }
    }

    /// Moves a jar into the application's directory.
    pub fn install(self, application: &Path, number: u64) -> crate::Result<()> {
        let Received::Jar { staged, .. } = self else { return Ok(()) };
        files::create_dir(&application.join(JARS))?;
        files::rename(&staged.path().join(STAGED), &jar_file(application, number))
    }
}

fn has_main_class(jar: &Path) -> bool {
    let manifest = || {
        let mut archive = zip::ZipArchive::new(std::fs::File::open(jar).ok()?).ok()?;
        let mut bytes = Vec::new();
        archive.by_name("META-INF/MANIFEST.MF").ok()?.take(MAX_MANIFEST_BYTES).read_to_end(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes).to_ascii_lowercase())
    };
    let names_class = |line: &str| line.starts_with("main-class:") || line.starts_with("program-class:");
    manifest().is_some_and(|text| text.lines().any(names_class))
}

/// Names are resolved at the start, because the topics need not exist yet.
async fn check_syntax(service: &Applications, sql: &str) -> Result<(), Error> {
    // Not an internal failure, which SDKs would retry without showing what to install.
    let runner = service
        .runner(Release::V2_2)
        .await
        .map_err(|error| Error::new("InvalidRequestException", error.to_string()))?;
    let job = Job { mode: Mode::Parse, sql: Some(sql.to_owned()), ..Job::default() };

    let parse = async {
        let _permit = service.parsers.acquire().await;
        let mut session = Session::start(runner, &job, Session::directory()?, false).await?;
        let event = session.next().await;
        session.close().await;
        event
    };

    match parse.await.map_err(aws_error)? {
        Some(Event::Failed(failure)) => Err(invalid_code(failure.with_remedy())),
        _ => Ok(()),
    }
}
