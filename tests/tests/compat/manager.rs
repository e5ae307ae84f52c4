//! The manager opens a release's directory. The cases are in `manager/python/test_compat.py`.

use anyhow::{Context, Result};

use super::{archive, fixtures, recording};
use crate::manager::fixture::Machine;

#[test]
fn every_resource_remains_and_the_cluster_starts() -> Result<()> {
    if let Some(file) = recording("manager.tar.zst")? {
        let machine = Machine::isolated()?;
        machine.python("compat", "record")?;
        archive::pack(machine.home(), ".local responses.json", &file)?;
    }
    for file in fixtures("manager.tar.zst")? {
        let machine = Machine::isolated()?;
        archive::unpack(&file, machine.home())?;
        machine.python("compat", "verify").with_context(|| file.display().to_string())?;
    }
    Ok(())
}
