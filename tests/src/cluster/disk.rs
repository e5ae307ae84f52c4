//! Disks that can fill up, fail or be throttled.

use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use crate::harness::require;

/// A mounted tmpfs; unmounted when dropped.
pub struct Ramdisk {
    path: PathBuf,
}

impl Ramdisk {
    /// Needs root.
    pub fn mount(path: &Path, mib: u64) -> anyhow::Result<Ramdisk> {
        require::root();
        fs::create_dir_all(path)?;
        let done = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"])
            .arg(path)
            .status()
            .context("mount")?;
        anyhow::ensure!(done.success(), "failed to mount a tmpfs (needs root)");
        Ok(Ramdisk { path: path.to_owned() })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes a filler file until the disk is full.
    pub fn fill(&self) -> anyhow::Result<()> {
        const BLOCK: usize = 1 << 20;
        const SMALL: usize = 1 << 12;
        let mut filler = fs::OpenOptions::new().create(true).append(true).open(self.filler())?;
        for size in [BLOCK, SMALL] {
            let block = vec![1u8; size];
            loop {
                match filler.write_all(&block) {
                    Ok(()) => {}
                    Err(e) if e.kind() == io::ErrorKind::StorageFull => break,
                    Err(e) => return Err(e.into()),
                }
            }
        }
        Ok(())
    }

    /// Writes a filler file that leaves `mib_left` MiB free.
    pub fn fill_up_to(&self, mib_left: u64) -> anyhow::Result<()> {
        let volume = rustix::fs::statvfs(&self.path)?;
        let size = (volume.f_bavail * volume.f_frsize).saturating_sub(mib_left << 20);
        io::copy(&mut io::repeat(1).take(size), &mut fs::File::create(self.filler())?)?;
        Ok(())
    }

    /// Deletes the filler file.
    pub fn free(&self) -> anyhow::Result<()> {
        match fs::remove_file(self.filler()) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e.into()),
            _ => Ok(()),
        }
    }

    fn filler(&self) -> PathBuf {
        self.path.join("filler")
    }
}

impl Drop for Ramdisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

/// A loop-mounted file system. After [`BreakableDisk::fail`], every access returns an I/O error.
pub struct BreakableDisk {
    path: PathBuf,
    file: PathBuf,
}

impl BreakableDisk {
    /// Needs root, loop devices and `mkfs.ext4`.
    pub fn mount(path: &Path, mib: u64) -> anyhow::Result<BreakableDisk> {
        require::root();
        require::program("mkfs.ext4");
        require::that(fs::exists("/dev/loop-control")?, "loop devices");
        fs::create_dir_all(path)?;
        let file = path.with_extension("image");
        fs::File::create(&file)?.set_len(mib << 20)?;
        let disk = BreakableDisk { path: path.to_owned(), file };
        anyhow::ensure!(disk.mount_new()?, "failed to mount {}", disk.file.display());
        Ok(disk)
    }

    fn mount_new(&self) -> anyhow::Result<bool> {
        let run = |command: &mut Command| command.status().is_ok_and(|status| status.success());
        Ok(run(Command::new("mkfs.ext4").args(["-q", "-F", "-J", "size=4"]).arg(&self.file))
            && run(Command::new("mount").args(["-o", "loop"]).arg(&self.file).arg(&self.path)))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Allocates a file that leaves `percent` of the disk free until it is dropped. The file takes no space on the host.
    pub fn leave_free(&self, percent: u64) -> anyhow::Result<fs::File> {
        let (volume, filler) = (rustix::fs::statvfs(&self.path)?, tempfile::tempfile_in(&self.path)?);
        let blocks = volume.f_bavail - volume.f_blocks * percent / 100;
        rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, blocks * volume.f_frsize)?;
        Ok(filler)
    }

    /// Issues `EXT4_IOC_SHUTDOWN` through Python, because std has no ioctl.
    pub fn fail(&self) -> anyhow::Result<()> {
        const SCRIPT: &str = "import fcntl, os, struct, sys\n\
            fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587d, struct.pack('I', 2))";
        let done = Command::new("python3").args(["-c", SCRIPT]).arg(&self.path).status()?;
        anyhow::ensure!(done.success(), "failed to shut down the file system at {}", self.path.display());
        Ok(())
    }

    /// Replaces the file system with an empty one. The old one must not be in use.
    pub fn replace(&self) -> anyhow::Result<()> {
        let done = Command::new("umount").arg(&self.path).status()?;
        anyhow::ensure!(done.success(), "failed to unmount {}", self.path.display());
        // Another test's mount namespace may still hold the failed file system, and `mount` would reuse its loop device.
        let size = fs::metadata(&self.file)?.len();
        fs::remove_file(&self.file)?;
        fs::File::create(&self.file)?.set_len(size)?;
        anyhow::ensure!(self.mount_new()?, "failed to remount {}", self.path.display());
        Ok(())
    }
}

impl Drop for BreakableDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

const V1: &str = "/sys/fs/cgroup/blkio";
const V2: &str = "/sys/fs/cgroup";

/// A cgroup that throttles a process's writes. Dropping it releases the process.
pub struct SlowDisk {
    root: &'static str,
    group: PathBuf,
    pid: u32,
}

impl SlowDisk {
    /// Throttles the process's writes to `dir`'s device. Returns `None` if the machine does not support it.
    pub fn throttle(pid: u32, dir: &Path, bytes_per_second: u64) -> anyhow::Result<Option<SlowDisk>> {
        let device = fs::metadata(dir)?.dev();
        let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        let v1 = Path::new(V1).join("blkio.throttle.write_bps_device").exists();
        let v2 = fs::read_to_string(format!("{V2}/cgroup.subtree_control")).is_ok_and(|c| c.contains("io"));
        let (root, file, rule) = match (v1, v2) {
            (true, _) => (V1, "blkio.throttle.write_bps_device", format!("{device} {bytes_per_second}")),
            (_, true) => (V2, "io.max", format!("{device} wbps={bytes_per_second}")),
            _ => return Ok(None),
        };
        let group = Path::new(root).join(format!("millrace-test-{pid}"));
        if fs::create_dir_all(&group).is_err() {
            return Ok(None);
        }
        let slow = SlowDisk { root, group, pid };
        // Partitions and tmpfs cannot be throttled.
        if fs::write(slow.group.join(file), rule).is_err() {
            return Ok(None);
        }
        fs::write(slow.group.join("cgroup.procs"), pid.to_string())?;
        Ok(Some(slow))
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        let _ = fs::write(Path::new(self.root).join("cgroup.procs"), self.pid.to_string());
        let _ = fs::remove_dir(&self.group);
    }
}
