//! Records which broker registration last used the store, so that an older copy of the store can be detected.
//!
//! ```text
//! a [`SyncMark`] of:  metadata index ‖ incarnation, with the lowest bit set once it is registered ‖ run of the store
//! ```
//! Every open carries the mark over to its run. A mark of another run is ignored: it is damaged, or a release without
//! marks has used the store since.

use std::io;
use std::path::Path;

use millrace_kv::StoreError;
use millrace_kv::sync_mark::{SyncMark, Words};

const FILE: &str = "REGISTRATION";
/// No run has this number.
const NO_RUN: u64 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Registration {
    /// The highest metadata index that the broker had seen.
    pub index: u64,
    /// From [`Registration::short_id`].
    pub incarnation: u64,
    /// False while it is unknown whether the controller has recorded the registration.
    pub confirmed: bool,
}

impl Registration {
    /// The state of a store restored from a backup. Only restored metadata has this incarnation.
    pub const RESTORED: Registration = Registration { index: 0, incarnation: 0, confirmed: false };

    /// The part of an incarnation id that is stored.
    pub fn short_id(incarnation: [u8; 16]) -> u64 {
        u128::from_le_bytes(incarnation) as u64 & !1
    }

    fn words(self, run: u64) -> Words {
        [self.index, self.incarnation | u64::from(self.confirmed), run]
    }
}

/// The mark of an open store.
pub struct RegistrationMark {
    mark: SyncMark,
    run: u64,
    previous: Option<Registration>,
}

impl RegistrationMark {
    pub(crate) fn open(store: &Path, previous_run: u64, run: u64) -> Result<RegistrationMark, StoreError> {
        let words = SyncMark::read(&store.join(FILE)).filter(|[.., of]| *of == previous_run && *of != NO_RUN);
        let previous = words.map(|[index, id, _]| Registration { index, incarnation: id & !1, confirmed: id & 1 == 1 });
        let mark = SyncMark::create(&store.join(FILE), previous.map_or([0, 0, NO_RUN], |known| known.words(run)))?;
        Ok(RegistrationMark { mark, run, previous })
    }

    /// Marks a snapshot of this store.
    pub(crate) fn mark_snapshot(&self, snapshot: &Path) -> Result<(), StoreError> {
        SyncMark::create(&snapshot.join(FILE), Registration::RESTORED.words(self.run)).map(drop)
    }

    /// What was recorded when the store was opened.
    pub fn previous(&self) -> Option<Registration> {
        self.previous
    }

    /// Not durable before [`RegistrationMark::sync`].
    pub fn set(&self, registration: Registration) {
        self.mark.set(registration.words(self.run));
    }

    pub fn sync(&self) -> io::Result<()> {
        self.mark.sync()
    }
}

/// Makes the next start accept a stopped store even if it is stale.
pub fn forget_registration(store: &Path) -> io::Result<()> {
    std::fs::remove_file(store.join(FILE))
        .or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(e) })
}
