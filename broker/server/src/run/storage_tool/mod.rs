//! The part of `millrace storage` and of a restore that needs RocksDB. It takes a JSON request and prints one
//! JSON object per line. After a success, `millrace` shows its standard error as a warning.

mod losses;
mod rebuild;
mod recover_quorum;
mod restore_bucket;
mod snapshot_source;
mod survey;

use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_admin::storage_tool::{
    Action, BatchSummary, DumpLine, DumpSelection, RepairOutcome, RepairSteps, Request,
};
use millrace_core::storage::layout::{IDENTITY, STORE};
use millrace_core::storage::partition_list;
use millrace_log::manager::FIRST_SPARE_PARTITION;
use millrace_log::{DirSetup, LogDerive, LogManager};
use millrace_metadata::DirId;
use millrace_store::{Expect, Salvaged, StoreOptions, forget_registration, open_log_store};

use super::StartError;
use super::identity::Stopped;
use survey::Survey;

type Failure = Box<dyn std::error::Error>;

pub fn run(request: &str) -> Result<(), StartError> {
    let Request { dir, action } = serde_json::from_str(request).map_err(|error| StartError::part("storage", error))?;
    let claim = || Stopped::claim(&dir);
    let mut out = BufWriter::new(std::io::stdout().lock());
    let done = match action {
        Action::RecoverQuorum { commit } => {
            let _locked = claim()?;
            recover_quorum::run(&dir, commit, &mut out)
        }
        Action::Verify => verify(&dir, &claim()?, &mut out),
        Action::Dump(selection) => {
            let _locked = claim()?;
            dump(&dir, &selection, &mut out)
        }
        Action::Repair(steps) => repair(&dir, &claim()?, steps, &mut out),
        Action::RestoreBucket(request) => restore_bucket::run(&dir, &request, restore_bucket::Access::Owner, &mut out),
        Action::RestoreReadOnly(request) => {
            restore_bucket::run(&dir, &request, restore_bucket::Access::ReadOnly, &mut out)
        }
    };

    done.and_then(|()| Ok(out.flush()?)).map_err(|error| StartError::part("storage", error))
}

fn verify(dir: &Path, claimed: &Stopped, out: &mut impl Write) -> Result<(), Failure> {
    let mut report = survey::report(dir)?;
    report.other_problems.extend(claimed.check().err().map(|error| error.to_string()));
    Ok(writeln!(out, "{}", serde_json::to_string(&report)?)?)
}

fn dump(dir: &Path, selection: &DumpSelection, out: &mut impl Write) -> Result<(), Failure> {
    let DumpSelection { topic, partition, with_data } = selection;
    let survey = Survey::open(dir)?;
    for problem in &survey.store.problems {
        let line = DumpLine { error: Some(problem.to_string()), ..DumpLine::default() };
        writeln!(out, "{}", serde_json::to_string(&line)?)?;
    }

    let mut matched = false;
    let mut omitted = Vec::new();
    for (id, log) in &survey.store.logs {
        let (name, index) = survey.partition(*id);
        if topic.as_ref().is_some_and(|topic| *topic != name) || partition.is_some_and(|wanted| wanted != index) {
            continue;
        }

        // An export of a topic must not mix in the records of an abandoned history.
        if topic.is_some() && partition.is_none() && index >= FIRST_SPARE_PARTITION {
            omitted.push(index);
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

            let line = DumpLine {
                batch: BatchSummary {
                    base_offset: meta.base_offset,
                    bytes: meta.size.into(),
                    last_offset: meta.last_offset,
                    leader_epoch: meta.leader_epoch,
                    max_timestamp: meta.max_timestamp,
                    partition: index,
                    topic: name.clone(),
                },
                log_start: log.start,
                error: read.as_ref().err().map(ToString::to_string),
                data: read.ok().filter(|_| *with_data).map(|bytes| STANDARD.encode(bytes)),
            };
            writeln!(out, "{}", serde_json::to_string(&line)?)?;
        }
    }

    // One line: `millrace` reads standard error last, so more could fill the pipe.
    if let Some(first) = omitted.iter().min() {
        let note = format!(
            "omitted {} kept log(s) of the topic. `millrace storage verify` lists them; dump the first with --partition {first}",
            omitted.len()
        );
        if !matched {
            return Err(note.into());
        }
        eprintln!("{note}");
    }

    if matched || (topic.is_none() && partition.is_none()) {
        Ok(())
    } else {
        Err("no log in the directory has that name. `millrace storage verify` lists them; where it shows a topic id, pass that id as --topic".into())
    }
}

fn repair(dir: &Path, claimed: &Stopped, steps: RepairSteps, out: &mut impl Write) -> Result<(), Failure> {
    let RepairSteps { rebuild, accept_stale, delete_unknown } = steps;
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
            let key = (entry.topic_id.parse().map_err(|_| "the partition list is damaged")?, entry.partition);
            // After a crash, the list may name a log that a new replica has replaced.
            if logs.slot(key).is_some_and(|slot| slot.generation() == entry.generation) {
                logs.remove(key);
            }
        }
        logs.close()?;
    }

    partition_list::write(dir, listed.into_iter().filter(|entry| !(entry.unknown && delete_unknown)))?;
    for path in [dir.join(STORE), dir.join(IDENTITY)] {
        if path.exists() {
            rebuild::keep_owner(dir, &path)?;
        }
    }

    Ok(writeln!(out, "{}", serde_json::to_string(&RepairOutcome { kept })?)?)
}
