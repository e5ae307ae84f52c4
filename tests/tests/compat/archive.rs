//! The `.tar.zst` files of the fixtures.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

/// Packs these entries of `dir`, without log output.
pub fn pack(dir: &Path, entries: &str, archive: &Path) -> Result<()> {
    let options = "--sort=name --owner=0 --group=0 --numeric-owner --mtime=@1 --exclude=LOG* --exclude=output.log";
    tar(dir, &format!("-cf data.tar {options} {entries}"))?;
    Ok(fs::write(archive, zstd::encode_all(File::open(dir.join("data.tar"))?, 12)?)?)
}

pub fn unpack(archive: &Path, dir: &Path) -> Result<()> {
    fs::write(dir.join("data.tar"), zstd::decode_all(File::open(archive)?)?)?;
    tar(dir, "-xf data.tar --no-same-owner")
}

fn tar(dir: &Path, args: &str) -> Result<()> {
    ensure!(Command::new("tar").args(args.split(' ')).current_dir(dir).status()?.success(), "tar {args} failed");
    Ok(())
}
