//! Reads an open file at any offset. A gzip file has the offsets of its decompressed content.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use flate2::read::MultiGzDecoder;

use super::position::{Cursor, Identity, Stamp, WINDOW};

pub struct Content {
    file: File,
    gzip: Option<Box<Gzip>>,
}

/// Reading backwards past `recent` decompresses the file again from its start.
struct Gzip {
    decoder: MultiGzDecoder<File>,
    /// The latest decompressed bytes, which start at the offset `start`.
    recent: Vec<u8>,
    start: u64,
}

impl Content {
    /// Fails with `NotFound` if `path` now names another file.
    pub fn open(path: &Path, identity: Identity, gzip: bool) -> io::Result<Content> {
        // Opening a FIFO that has replaced the file would block.
        let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
        if Identity::of(&file.metadata()?) != identity {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(Content { gzip: gzip.then(|| Gzip::new(&file)).transpose()?, file })
    }

    pub fn stamp(&self) -> io::Result<Stamp> {
        Ok(Stamp::of(&self.file.metadata()?))
    }

    pub fn is_deleted(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }

    /// Returns fewer than `len` bytes only at the end of the content.
    pub fn read(&mut self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let Some(gzip) = &mut self.gzip else { return read_plain(&self.file, offset, len) };
        if offset < gzip.start {
            *gzip = Gzip::new(&self.file)?;
        }
        let read = gzip.read(offset, len);
        if read.is_err() {
            *gzip = Gzip::new(&self.file)?;
        }
        read
    }

    pub fn head(&mut self) -> io::Result<Vec<u8>> {
        self.read(0, WINDOW as usize)
    }

    /// Whether the content before `cursor` is what was read. `None` if the content ends earlier.
    pub fn reaches(&mut self, head: &[u8], cursor: &Cursor) -> io::Result<Option<bool>> {
        if head.len() >= cursor.window() && !cursor.has_head(head) {
            return Ok(Some(false));
        }
        let tail = self.read(cursor.window_start(), cursor.window())?;
        Ok((tail.len() == cursor.window()).then(|| cursor.has_tail(&tail)))
    }
}

fn read_plain(file: &File, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    let mut filled = 0;
    while filled < len {
        match file.read_at(&mut bytes[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }

    bytes.truncate(filled);
    Ok(bytes)
}

impl Gzip {
    fn new(file: &File) -> io::Result<Box<Gzip>> {
        let mut file = file.try_clone()?;
        file.rewind()?;
        Ok(Box::new(Gzip { decoder: MultiGzDecoder::new(file), recent: Vec::new(), start: 0 }))
    }

    fn read(&mut self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let dropped = (offset - self.start).min(self.recent.len() as u64);
        self.recent.drain(..dropped as usize);
        self.start += dropped;
        self.start += io::copy(&mut self.decoder.by_ref().take(offset - self.start), &mut io::sink())?;
        let missing = len.saturating_sub(self.recent.len());
        self.decoder.by_ref().take(missing as u64).read_to_end(&mut self.recent)?;
        Ok(self.recent[..len.min(self.recent.len())].to_vec())
    }
}
