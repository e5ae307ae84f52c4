//! `millrace backup restore`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use crc_fast::{CrcAlgorithm, Digest};
use millrace_admin::storage_tool::RestoreReport;
use serde::Serialize;

use super::bucket::{self, BucketOptions};
use super::manifest::{self, Entry, METADATA, Manifest, broker_dir, io_error};
use super::sparse::SparseFile;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Page, Progress, Render, list, report_error, warn};
use crate::terminal::Destructive;
use crate::text::byte_size;

/// The name under which a controller looks for the metadata.
const RESTORED_METADATA: &str = "restored-metadata";
const BUFFER_BYTES: usize = 1 << 20;

/// Fill the empty data directories of a stopped node from a backup, or from the bucket of tiered storage.
///
/// To restore a cluster, stop all its nodes, run this for each of them, controllers included, and start them. Run it as
/// the user that runs the node. Every file's checksum is verified before anything is written. A broker that was down
/// during the backup gets only the metadata, and copies its replicas from the others when it starts.
///
/// From a bucket, it restores tiered topics, offsets, users, ACLs and settings onto any number of brokers, and lists what
/// is lost. Run it on all nodes before you start any. Unless you pass --read-only, the old cluster loses the bucket. The
/// keys for S3 come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
#[derive(Debug, Args)]
pub struct Restore {
    /// The directory that `millrace backup create` wrote, or the cluster's rsm.config.url
    backup: PathBuf,
    /// The node's log.dirs, in their order; for a node that is only a controller, its metadata directory
    #[arg(required = true)]
    directories: Vec<PathBuf>,
    /// The broker's node.id; needed if the backup has several brokers
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// The node is only a controller: restore the metadata alone
    #[arg(long, conflicts_with = "node")]
    controller: bool,
    /// The node's metadata.log.dir, if it is not the first directory
    #[arg(long, value_name = "DIRECTORY")]
    metadata_dir: Option<PathBuf>,
    #[command(flatten)]
    guard: Destructive,
    #[command(flatten)]
    bucket: BucketOptions,
}

#[derive(Debug, Serialize)]
pub struct Restored {
    dry_run: bool,
    cluster_id: String,
    /// Null for a controller, and for a restore from a bucket.
    node: Option<i32>,
    directories: Vec<PathBuf>,
    bytes: u64,
    /// Null for a restore from a directory.
    bucket: Option<RestoreReport>,
}

impl Render for Restored {
    fn page(&self, page: &mut Page) {
        let done = if self.dry_run { "would be restored" } else { "restored" };
        let places = self.names().join(", ");
        if let Some(report) = &self.bucket {
            bucket::describe(report, page);
            return page.line(format_args!("the metadata of cluster {} {done} to {places}", self.cluster_id));
        }

        let node = self.node.map_or("a controller".to_owned(), |id| format!("node {id}"));
        let size = byte_size(self.bytes);
        page.line(format_args!("{node} of cluster {} {done} to {places}: {size}", self.cluster_id));
    }

    fn names(&self) -> Vec<String> {
        self.directories.iter().map(|dir| dir.display().to_string()).collect()
    }
}

/// A file of the backup, with the directory and name that it gets.
type RestoredFile<'a> = (&'a Entry, &'a Path, &'a str);

impl Restore {
    fn restore_bucket(&self, url: &str) -> Result<Restored, Error> {
        if self.node.is_some() || self.controller {
            return Err(Error::usage(
                "all nodes get the same metadata from a bucket",
                "Omit --node and --controller. --brokers names the new brokers.",
            ));
        }
        for dir in self.directories.iter().chain(&self.metadata_dir) {
            manifest::check_empty_except(dir, is_from_bucket_restore)?;
        }

        let dir = self.metadata_dir.as_ref().unwrap_or(&self.directories[0]);
        let report = self.bucket.restore(url, dir, self.guard)?;
        Ok(Restored {
            dry_run: self.guard.dry_run(),
            cluster_id: report.snapshot.cluster_id.clone(),
            node: None,
            directories: vec![dir.clone()],
            bytes: dir.join(RESTORED_METADATA).metadata().map_or(0, |file| file.len()),
            bucket: Some(report),
        })
    }

    fn node(&self, manifest: &Manifest) -> Result<Option<i32>, Error> {
        match (self.node, manifest.brokers.as_slice()) {
            _ if self.controller => Ok(None),
            (None, [only]) if manifest.absent_brokers.is_empty() => Ok(Some(*only)),
            (Some(id), brokers) if brokers.contains(&id) || manifest.absent_brokers.contains(&id) => Ok(Some(id)),
            (_, brokers) => Err(Error::usage(
                format!("the backup has the brokers {}", list(brokers.iter().chain(&manifest.absent_brokers))),
                "Choose one with --node, or use --controller.",
            )),
        }
    }

    fn place<'a>(&'a self, manifest: &'a Manifest, node: Option<i32>) -> Result<Vec<RestoredFile<'a>>, Error> {
        let of_node = |entry: &'a Entry| {
            let (number, name) = entry.path.strip_prefix(&broker_dir(node?))?.split_once('/')?;
            Some((entry, number.parse::<usize>().ok()?, name))
        };
        let files: Vec<_> = manifest.files.iter().filter_map(of_node).collect();
        let count = files.iter().map(|(_, number, _)| number.saturating_add(1)).max().unwrap_or(1);
        let was_absent = node.is_some_and(|id| manifest.absent_brokers.contains(&id));
        if !was_absent && count != self.directories.len() {
            let what =
                format!("the node has {count} data directories, and the command names {}", self.directories.len());
            return Err(Error::usage(what, "Name one for each entry of log.dirs."));
        }

        let mut seen = BTreeSet::new();
        if let Some(twice) = self.directories.iter().find(|dir| !seen.insert(std::path::absolute(dir).ok())) {
            return Err(Error::usage(
                format!("{} is named twice", twice.display()),
                "Name each entry of log.dirs once.",
            ));
        }

        let metadata_dir = self.metadata_dir.as_ref().unwrap_or(&self.directories[0]).as_path();
        let metadata = manifest.files.iter().filter(|entry| entry.path == METADATA);
        let data = files.into_iter().map(|(entry, number, name)| (entry, self.directories[number].as_path(), name));
        // The metadata comes last: a node refuses to start from an interrupted restore.
        Ok(data.chain(metadata.map(|entry| (entry, metadata_dir, RESTORED_METADATA))).collect())
    }
}

impl Subcommand for Restore {
    type Output = Restored;

    const EXAMPLES: &'static [Example] = &[
        example("millrace backup restore monday data").given(&["millrace backup create monday"]),
        example("millrace backup restore monday data --node 1 --dry-run").given(&["millrace backup create monday"]),
    ];

    async fn run(self, _: &mut Cx) -> Result<Restored, Error> {
        // A directory of that name was a valid backup in earlier releases.
        if let Some(url) = self.backup.to_str().filter(|name| name.contains("://") && !self.backup.exists()) {
            return self.restore_bucket(url);
        }
        if self.bucket != BucketOptions::default() {
            return Err(Error::usage(
                "a flag applies only to a restore from a bucket",
                "Omit it, or name the bucket as s3://bucket/prefix or file:///directory.",
            ));
        }

        if self.backup.join("claims").is_dir() {
            return Err(Error::usage("the directory is a bucket of tiered storage", "Name it as file:///directory."));
        }

        let dry_run = self.guard.dry_run();
        let manifest = Manifest::read(&self.backup)?;
        let node = self.node(&manifest)?;
        let files = self.place(&manifest, node)?;
        let targets = || self.directories.iter().chain(&self.metadata_dir);
        for dir in targets() {
            manifest::check_empty(dir)?;
        }

        let bytes = files.iter().map(|(entry, ..)| entry.bytes).sum();
        let mut progress = Progress::bytes(2 * bytes);
        let mut done = 0;
        for writes in if dry_run { &[false][..] } else { &[false, true] } {
            for (entry, dir, name) in &files {
                if *writes {
                    copy(&self.backup, entry, &mut SparseFile::new(manifest::create_file(dir, name)?))?;
                } else {
                    copy(&self.backup, entry, &mut io::sink())?;
                }
                done += entry.bytes;
                progress.at(done);
                // Lets Ctrl-C through.
                tokio::task::yield_now().await;
            }
        }

        // A broker that was down gets no files in its other directories, and creates them when it starts.
        for dir in targets().filter(|dir| !dry_run && dir.exists()) {
            manifest::sync(dir)?;
        }
        for warning in &manifest.warnings {
            report_error(&Error::failed(warning, "Check the restored data, or use another backup."));
        }
        for note in &manifest.notes {
            warn(note);
        }

        let directories = self.directories.clone();
        Ok(Restored { dry_run, cluster_id: manifest.cluster_id.clone(), node, directories, bytes, bucket: None })
    }
}

/// Whether an earlier restore from a bucket may have left this file, which is safe to repeat until the node starts.
fn is_from_bucket_restore(name: &str) -> bool {
    name == RESTORED_METADATA || name.starts_with(".tmp")
}

/// Copies a file of the backup and verifies its checksum.
fn copy(backup: &Path, entry: &Entry, out: &mut dyn Write) -> Result<(), Error> {
    let path = backup.join(&entry.path);
    let mut input = BufReader::with_capacity(BUFFER_BYTES, File::open(&path).map_err(io_error(&path))?);
    let mut bytes = 0;
    let mut crc = Digest::new(CrcAlgorithm::Crc32Iscsi);

    while let chunk @ [_, ..] = input.fill_buf().map_err(io_error(&path))? {
        out.write_all(chunk)
            .map_err(|error| Error::failed(format!("failed to restore {}: {error}", entry.path), ""))?;
        let length = chunk.len();
        bytes += length as u64;
        crc.update(chunk);
        input.consume(length);
    }

    if (bytes, crc.finalize() as u32) == (entry.bytes, entry.crc32c) {
        Ok(())
    } else {
        Err(Error::failed(format!("{} fails its checksum", path.display()), "Use another backup."))
    }
}
