//! `millrace backup create`.

use std::collections::VecDeque;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use crc_fast::{CrcAlgorithm, Digest};
use futures::future::join_all;
use millrace_client::{Broker, BrokerClient, Client};
use millrace_wire::extensions::{
    BACKUP_PAUSE_MS_DEFAULT, BACKUP_PAUSE_MS_MAX, BackupFile, BackupRequest, BackupResponse, backup_action,
};
use serde::Serialize;

use super::cut::{Cut, Members};
use super::manifest::{self, Entry, FORMAT, METADATA, Manifest, broker_dir, io_error};
use super::sparse::SparseFile;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Progress, Summary, list, report_error, warn};
use crate::terminal::DryRun;
use crate::text::byte_size;

const NAMED_PARTITIONS_MAX: usize = 10;

/// Copy the records, committed offsets, topics, users, ACLs and settings of a running cluster into a directory.
///
/// The backup is one consistent cut with everything that was acknowledged before the command began. Brokers may be down.
/// It needs ClusterAction on the cluster. It contains all records and password hashes, so only its owner can read it.
/// The exit code is 6 if the backup was written but may lack records or tear transactions.
#[derive(Debug, Args)]
pub struct Create {
    /// A new or empty directory on this machine
    directory: PathBuf,
    /// How long acknowledgements may wait for the snapshots; the backup fails if they take longer
    #[arg(long, value_name = "MS", default_value_t = BACKUP_PAUSE_MS_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(i32).range(1..=i64::from(BACKUP_PAUSE_MS_MAX)))]
    max_pause_ms: i32,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Created {
    directory: PathBuf,
    dry_run: bool,
    cluster_id: String,
    brokers: Vec<i32>,
    /// The brokers that are down.
    absent_brokers: Vec<i32>,
    /// Why the backup may lack records or tear transactions.
    warnings: Vec<String>,
    /// Null in a dry run.
    bytes: Option<u64>,
}

impl Subcommand for Create {
    type Output = Summary<Created>;

    const EXAMPLES: &'static [Example] = &[example("millrace backup create monday")];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Created>, Error> {
        manifest::check_empty(&self.directory)?;
        let mut stop = cx.stop()?;
        let client = cx.cluster().await?;
        if self.only.dry_run {
            return tokio::select! {
                members = check_access(client) => Ok(self.summary(members?, Vec::new(), None)),
                () = stop.asked() => Err(Error::Interrupted),
            };
        }

        let cut = tokio::select! {
            cut = Cut::take(client, self.max_pause_ms) => cut?,
            () = stop.asked() => return Err(Error::Interrupted),
        };
        let snapshot = cut.snapshot.unwrap_or(0);
        let mut sources: Vec<_> =
            cut.members.running.iter().map(|broker| Source::new(client, broker, snapshot)).collect();
        let copied = tokio::select! {
            copied = copy(&mut sources, &self.directory) => copied,
            () = stop.asked() => Err(Error::Interrupted),
        };
        // A broker that misses this releases its snapshot by itself.
        join_all(sources.iter_mut().map(|source| source.call(backup_action::END, "", 0))).await;
        let files = copied?;

        let defects = defects(&cut, &sources, &files);
        for defect in &defects {
            report_error(defect);
            cx.mark_unhealthy();
        }

        let bytes = files.iter().map(|file| file.bytes).sum();
        let manifest = Manifest {
            format: FORMAT,
            cluster_id: cut.members.cluster_id.clone(),
            brokers: cut.members.running_ids(),
            absent_brokers: cut.members.absent.clone(),
            warnings: defects.iter().map(Error::what).collect(),
            notes: cut.note.iter().cloned().collect(),
            files,
        };
        manifest.write(&self.directory)?;
        for note in &manifest.notes {
            warn(note);
        }
        Ok(self.summary(cut.members, manifest.warnings, Some(bytes)))
    }
}

impl Create {
    fn summary(self, members: Members, warnings: Vec<String>, bytes: Option<u64>) -> Summary<Created> {
        let name = self.directory.display().to_string();
        let done = bytes.map_or("would be backed up".to_owned(), |bytes| format!("backed up, {}", byte_size(bytes)));
        let mut line = format!("{name}: {} broker(s) {done}", members.running.len());
        if !members.absent.is_empty() {
            line = format!("{line}; not running: broker {}", list(&members.absent));
        }

        let value = Created {
            directory: self.directory,
            dry_run: self.only.dry_run,
            brokers: members.running_ids(),
            cluster_id: members.cluster_id,
            absent_brokers: members.absent,
            warnings,
            bytes,
        };
        Summary { name, line, value }
    }
}

async fn check_access(client: &Client) -> Result<Members, Error> {
    let members = Members::list(client).await?;
    for broker in &members.running {
        // Without a snapshot this only checks the permission.
        Source::new(client, broker, 0).call(backup_action::END, "", 0).await?;
    }
    Ok(members)
}

/// Why the backup may lack records or tear transactions.
fn defects(cut: &Cut, sources: &[Source], files: &[Entry]) -> Vec<Error> {
    let mut defects = Vec::new();
    for damage in sources.iter().filter_map(|source| source.damage.as_ref()) {
        defects.push(Error::failed(format!("the backup includes damage: {damage}"), "Keep your earlier backups."));
    }

    if !cut.incomplete.is_empty() {
        let what = format!(
            "the backup is incomplete: no running broker had all records of {} partition(s), including {}",
            cut.incomplete.len(),
            list(cut.incomplete.iter().take(NAMED_PARTITIONS_MAX))
        );
        defects.push(Error::failed(what, "Keep your earlier backups. Start the missing brokers, and back up again."));
    }

    let has_second_dir = files.iter().any(|file| file.path.split('/').nth(1) == Some("1"));
    if cut.snapshot.is_none() && (sources.len() > 1 || has_second_dir) {
        let what = "the backup may tear transactions: a broker of release 0.2.0 cannot take part in a consistent cut";
        defects.push(Error::failed(what, "Upgrade all brokers, or stop all clients during the backup."));
    }
    defects
}

async fn copy(sources: &mut [Source], target: &Path) -> Result<Vec<Entry>, Error> {
    // At the same moment, because without a cut each broker takes its snapshot now.
    join_all(sources.iter_mut().map(|source| source.list(backup_action::BEGIN)))
        .await
        .into_iter()
        .collect::<Result<(), _>>()?;
    if let Some(first) = sources.first_mut() {
        first.list(backup_action::ADD_METADATA).await?;
    }

    let total = sources.iter().flat_map(|source| &source.left).map(|file| file.size.cast_unsigned()).sum();
    let mut progress = Progress::bytes(total);
    let mut done = 0;
    let mut files = Vec::new();

    // In turns, because a broker releases a snapshot that is not being read.
    while sources.iter().any(|source| !source.left.is_empty()) {
        for source in &mut *sources {
            done += source.copy_chunk(target, &mut files).await?;
        }
        progress.at(done);
    }
    Ok(files)
}

/// One broker's snapshot.
struct Source {
    broker: i32,
    connection: BrokerClient,
    snapshot: i64,
    /// What the broker knew to be damaged when the snapshot was taken.
    damage: Option<String>,
    left: VecDeque<BackupFile>,
    /// The copy of the first file in `left`.
    open: Option<(SparseFile, Entry, Digest)>,
}

impl Source {
    fn new(client: &Client, broker: &Broker, snapshot: i64) -> Source {
        let connection = client.dedicated(broker);
        Source { broker: broker.id, connection, snapshot, damage: None, left: VecDeque::new(), open: None }
    }

    async fn call(&mut self, action: i8, file: &str, position: u64) -> Result<BackupResponse, Error> {
        let request = BackupRequest {
            action,
            snapshot: self.snapshot,
            file: file.to_owned(),
            position: position.cast_signed(),
            ..Default::default()
        };
        let response = self.connection.send_up_to(0, &request).await?;
        check(&format!("backup of broker {}", self.broker), response.error_code, response.error_message.as_deref())?;
        Ok(response)
    }

    async fn list(&mut self, action: i8) -> Result<(), Error> {
        let response = self.call(action, "", 0).await?;
        self.snapshot = response.snapshot;
        self.damage = self.damage.take().or(response.error_message.filter(|text| !text.is_empty()));
        self.left.extend(response.files);
        Ok(())
    }

    /// Returns the bytes copied. A file that is complete is added to `finished`.
    async fn copy_chunk(&mut self, target: &Path, finished: &mut Vec<Entry>) -> Result<u64, Error> {
        let Some(BackupFile { name, size }) = self.left.front().cloned() else { return Ok(0) };
        let (mut file, mut entry, mut crc) = match self.open.take() {
            Some(open) => open,
            None => {
                let path = if name == METADATA { name.clone() } else { broker_dir(self.broker) + &name };
                let file = SparseFile::new(manifest::create_file(target, &path)?);
                (file, Entry { path, bytes: 0, crc32c: 0 }, Digest::new(CrcAlgorithm::Crc32Iscsi))
            }
        };

        let data = self.call(backup_action::READ, &name, entry.bytes).await?.data;
        file.write_all(&data).map_err(io_error(&target.join(&entry.path)))?;
        entry.bytes += data.len() as u64;
        crc.update(&data);

        if entry.bytes >= size.cast_unsigned() {
            entry.crc32c = crc.finalize() as u32;
            finished.push(entry);
            self.left.pop_front();
        } else if data.is_empty() {
            return Err(Error::failed(format!("broker {} sent only a part of {name}", self.broker), "Start again."));
        } else {
            self.open = Some((file, entry, crc));
        }

        Ok(data.len() as u64)
    }
}
