//! Gives a new file its position: that of the file that it is a copy of, or a new one.

use std::io;

use super::{Initial, Tracker};
use crate::tail::content::Content;
use crate::tail::file::{Presence, Tail, cursor_at_end};
use crate::tail::header::Truncations;
use crate::tail::links::is_rotated_form;
use crate::tail::listed::{Listed, Naming};
use crate::tail::position::{Cursor, Identity, Position, State, WINDOW};

impl Tracker {
    /// Continues the position of a lost or unlisted file if `file` is its copy, and otherwise makes a new one.
    pub(super) fn admit(
        &mut self,
        file: &Listed,
        initial: Initial,
        sources: &mut Vec<usize>,
        truncations: &mut Truncations,
    ) -> io::Result<()> {
        let mut content = Content::open(&file.path, file.identity, file.gzip)?;
        let since_ns = match file.naming {
            Naming::Pattern | Naming::FormerTarget | Naming::PossibleTarget => 0,
            Naming::Archive => self.archives_since_ns,
            Naming::OtherDay => self.other_days_since_ns,
            Naming::Learned => self.schemes_since_ns.get(&self.pattern.scheme(&file.path)).copied().unwrap_or(0),
        };
        let skipped = file.stamp.modified_ns < since_ns
            || initial == Initial::End
            || initial == Initial::StartOfMatching && !file.matches;
        let mut best = None::<(usize, Cursor)>;
        let mut head = None;

        for index in sources.iter().copied().filter(|index| may_be_copy(file, &self.files[*index])) {
            let head = match &mut head {
                Some(head) => head,
                None => head.insert(content.head()?),
            };
            let source = &self.files[index];
            let cursor = source.cursor_in(&mut content, head)?;
            let cursor = cursor.filter(|cursor| cursor.offset >= WINDOW || is_named_as_copy(file, source));
            best = best.into_iter().chain(cursor.map(|cursor| (index, cursor))).max_by_key(|(_, at)| at.offset);
        }

        if !skipped && best.is_none() && truncations.lacks_line_before(file) {
            self.unknown_headers.push(file.path.clone());
        }

        let first_line = if skipped { None } else { truncations.line_before(file, &mut content)? };
        let tail = if let Some((index, cursor)) = best {
            sources.retain(|source| *source != index);
            let tail = &mut self.files[index];
            truncations.on_copy(tail.id);
            tail.lose(false);
            tail.move_to(cursor);
            tail.position.finished = None;
            tail.content = file.gzip.then_some(content);
            tail
        } else {
            let cursor = match (skipped, file.gzip) {
                (false, _) => Cursor { header_lines: self.header_lines, ..Cursor::default() },
                (true, false) => cursor_at_end(&mut content, file.stamp.size, self.header_lines)?,
                (true, true) => Cursor { state: State::Ended, ..Cursor::default() },
            };
            let path = file.path.to_string_lossy().into();
            let finished = (skipped && file.gzip).then_some(file.stamp);
            self.next_id = self.next_id.wrapping_add(1);
            let position = Position {
                path,
                identity: file.identity,
                cursor,
                finished,
                learned: false,
                disappeared: false,
                first_modified_ns: Some(file.stamp.modified_ns),
                lost_ns: None,
                target: None,
                first_line,
            };
            self.files.push_mut(Tail::new(self.next_id.wrapping_sub(1), position))
        };

        tail.attach(file);
        // Appearing is not a change.
        tail.before_change = None;
        self.changes.push((tail.id, Some(tail.position.clone())));
        Ok(())
    }
}

/// Equal content is not enough: a new log may start with the same lines as a deleted one.
pub(super) fn may_be_copy(file: &Listed, source: &Tail) -> bool {
    let truncated = source.presence == Presence::Lost { truncated: true };
    truncated && source.position.identity != file.identity || is_named_as_copy(file, source)
}

/// Also for the same file on a device with a new number.
fn is_named_as_copy(file: &Listed, source: &Tail) -> bool {
    let old = source.position.identity;
    let new = file.identity;
    let other_device = Identity { device: new.device, ..old } == new;
    old != new
        && (other_device || file.rotated && is_rotated_form(&file.path, &source.path, source.position.target.as_ref()))
}
