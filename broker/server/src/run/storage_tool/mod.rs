//! The part of `millrace storage` that needs RocksDB. It takes a JSON request and prints one JSON object per line.

mod losses;
mod rebuild;
mod recover_quorum;
mod survey;

use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_core::storage::layout::{IDENTITY, STORE};
use millrace_core::storage::partition_list;
use millrace_log::{DirSetup, LogDerive, LogManager};
use millrace_metadata::DirId;
use millrace_store::{Expect, Salvaged, StoreOptions, forget_registration, open_log_store};
use serde::Deserialize;
use serde_json::json;

use super::StartError;
use super::identity::Stopped;
use survey::Survey;

type Failure = Box<dyn std::error::Error>;

#[derive(Deserialize)]
struct Request {
    dir: PathBuf,
    #[serde(flatten)]
    action: Action,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum Action {
    RecoverQuorum { commit: bool },
    Verify,
    Dump { topic: Option<String>, partition: Option<i32>, with_data: bool },
    Repair { rebuild: bool, accept_stale: bool, delete_unknown: bool },
}

pub fn run(request: &str) -> Result<(), StartError> {
    let Request { dir, action } = serde_json::from_str(request).map_err(|error| StartError::part("storage", error))?;
    let claimed = Stopped::claim(&dir)?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    let done = match action {
        Action::RecoverQuorum { commit } => recover_quorum::run(&dir, commit, &mut out),
        Action::Verify => verify(&dir, &claimed, &mut out),
        Action::Dump { topic, partition, with_data } => dump(&dir, topic, partition, with_data, &mut out),
        Action::Repair { rebuild, accept_stale, delete_unknown } => {
            repair(&dir, &claimed, [rebuild, accept_stale, delete_unknown], &mut out)
        }
    };

    done.and_then(|()| Ok(out.flush()?)).map_err(|error| StartError::part("storage", error))
}

fn verify(dir: &Path, claimed: &Stopped, out: &mut impl Write) -> Result<(), Failure> {
    let mut report = survey::report(dir)?;
    report.other_problems.extend(claimed.check().err().map(|error| error.to_string()));
    Ok(writeln!(out, "{}", serde_json::to_string(&report)?)?)
}

fn dump(
    dir: &Path,
    topic: Option<String>,
    partition: Option<i32>,
    with_data: bool,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let survey = Survey::open(dir)?;
    for problem in &survey.store.problems {
        writeln!(out, "{}", json!({"error": problem.to_string()}))?;
    }

    let mut matched = false;
    for (id, log) in &survey.store.logs {
        let (name, index) = survey.partition(*id);
        if topic.as_ref().is_some_and(|topic| *topic != name) || partition.is_some_and(|wanted| wanted != index) {
            continue;
        }

        matched = true;
        for batch in &log.batches {
            let meta = batch.meta;
            let read = match survey.store.salvage(*id, batch)? {
                Salvaged::Intact(bytes) | Salvaged::Recovered { bytes, .. } => Ok(bytes),
                // A dump has only verified records.
                Salvaged::Corrected { damage, .. } | Salvaged::Lost { damage, .. } => Err(damage),
            };
            let line = json!({
                "topic": name, "partition": index, "log_start": log.start, "base_offset": meta.base_offset,
                "last_offset": meta.last_offset, "leader_epoch": meta.leader_epoch, "max_timestamp": meta.max_timestamp,
                "bytes": meta.size, "error": read.as_ref().err().map(ToString::to_string),
                "data": read.ok().filter(|_| with_data).map(|bytes| STANDARD.encode(bytes)),
            });
            writeln!(out, "{line}")?;
        }
    }

    if matched || (topic.is_none() && partition.is_none()) {
        Ok(())
    } else {
        Err("no log in the directory has that name. `millrace storage verify` lists them; where it shows a topic id, pass that id as --topic".into())
    }
}

fn repair(dir: &Path, claimed: &Stopped, steps: [bool; 3], out: &mut impl Write) -> Result<(), Failure> {
    let [rebuild, accept_stale, delete_unknown] = steps;
    let listed = partition_list::read(dir);
    let kept = if rebuild { rebuild::rebuild(dir, claimed)? } else { None };
    if accept_stale {
        claimed.replace_id()?;
        forget_registration(&dir.join(STORE))?;
    }

    if delete_unknown {
        let options = StoreOptions { expect: Expect::Intact, ..StoreOptions::default() };
        let store = open_log_store(dir.join(STORE), options, Arc::new(LogDerive))?;
        let logs = LogManager::open(vec![DirSetup { path: dir.to_owned(), id: DirId::ZERO, store: Ok(store) }]);
        for entry in listed.iter().filter(|entry| entry.unknown) {
            logs.remove((entry.topic_id.parse().map_err(|_| "the partition list is damaged")?, entry.partition));
        }
        logs.close()?;
    }

    partition_list::write(dir, listed.into_iter().filter(|entry| !(entry.unknown && delete_unknown)))?;
    [STORE, IDENTITY]
        .map(|name| dir.join(name))
        .iter()
        .filter(|p| p.exists())
        .try_for_each(|p| rebuild::keep_owner(dir, p))?;
    Ok(writeln!(out, "{}", json!({"kept": kept}))?)
}
