//! Converts SCRAM credentials to and from protobuf.

use millrace_metadata::Command;
use millrace_metadata::command::{ScramDeletion, ScramUpsertion};
use millrace_metadata::scram::{Decoy, ScramCredential, ScramMechanism, ScramUser};

use crate::{DecodeError, pb};

pub(crate) fn key_to_pb(name: &str, mechanism: i8) -> pb::ScramKey {
    pb::ScramKey { name: name.to_owned(), mechanism: mechanism.into() }
}

fn number(mechanism: i32) -> Result<i8, DecodeError> {
    i8::try_from(mechanism).map_err(|_| DecodeError::Unknown("SCRAM mechanism"))
}

pub(crate) fn key_from_pb(key: pb::ScramKey) -> Result<(String, ScramMechanism), DecodeError> {
    let mechanism = ScramMechanism::from_code(number(key.mechanism)?);
    Ok((key.name, mechanism.ok_or(DecodeError::Unknown("SCRAM mechanism"))?))
}

fn with_credential(key: pb::ScramKey, c: &ScramCredential) -> pb::ScramUser {
    pb::ScramUser {
        key: Some(key),
        salt: c.salt.to_vec(),
        stored_key: c.stored_key.to_vec(),
        server_key: c.server_key.to_vec(),
        iterations: c.iterations,
    }
}

fn parts(user: pb::ScramUser) -> Result<(pb::ScramKey, ScramCredential), DecodeError> {
    let credential = ScramCredential {
        salt: user.salt.into(),
        stored_key: user.stored_key.into(),
        server_key: user.server_key.into(),
        iterations: user.iterations,
    };
    Ok((user.key.ok_or(DecodeError::Unknown("SCRAM user"))?, credential))
}

pub(crate) fn user_to_pb(user: &ScramUser) -> pb::ScramUser {
    with_credential(key_to_pb(&user.name, user.mechanism.code()), &user.credential)
}

pub(crate) fn user_from_pb(user: pb::ScramUser) -> Result<ScramUser, DecodeError> {
    let (key, credential) = parts(user)?;
    let (name, mechanism) = key_from_pb(key)?;
    Ok(ScramUser { name, mechanism, credential })
}

pub(crate) fn decoy_from_pb(bytes: &[u8]) -> Result<Decoy, DecodeError> {
    bytes.try_into().map(Decoy).map_err(|_| DecodeError::Unknown("SCRAM decoy"))
}

pub(crate) fn alter_to_pb(deletions: &[ScramDeletion], upsertions: &[ScramUpsertion]) -> pb::AlterScram {
    pb::AlterScram {
        deletions: deletions.iter().map(|d| key_to_pb(&d.name, d.mechanism)).collect(),
        upsertions: upsertions
            .iter()
            .map(|u| with_credential(key_to_pb(&u.name, u.mechanism), &u.credential))
            .collect(),
    }
}

fn deletion_from_pb(key: pb::ScramKey) -> Result<ScramDeletion, DecodeError> {
    Ok(ScramDeletion { name: key.name, mechanism: number(key.mechanism)? })
}

fn upsertion_from_pb(user: pb::ScramUser) -> Result<ScramUpsertion, DecodeError> {
    let (key, credential) = parts(user)?;
    Ok(ScramUpsertion { name: key.name, mechanism: number(key.mechanism)?, credential })
}

pub(crate) fn alter_from_pb(alter: pb::AlterScram) -> Result<Command, DecodeError> {
    Ok(Command::AlterScram {
        deletions: alter.deletions.into_iter().map(deletion_from_pb).collect::<Result<_, _>>()?,
        upsertions: alter.upsertions.into_iter().map(upsertion_from_pb).collect::<Result<_, _>>()?,
    })
}
