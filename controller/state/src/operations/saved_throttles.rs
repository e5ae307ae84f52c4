//! Sets a throttle for the time of an operation, and then restores the operator's value.
//!
//! From `millrace.version` 23 on, each such setting has the document `throttle/<broker or topic id>/<setting>`. Its
//! first line is the operation's value. The rest, if there is a line break, is the operator's.

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind};
use millrace_metadata::document::{Document, THROTTLE_KEY_PREFIX};
use millrace_metadata::features::{MILLRACE_VERSION, SAVED_THROTTLES};
use millrace_metadata::{ConfigResource, Image, Record, ResourceKind};

use crate::{Defaults, Draft, configs};

pub(super) struct Throttle {
    pub resource: ConfigResource,
    pub key: &'static str,
}

fn are_saved(image: &Image) -> bool {
    image.level(MILLRACE_VERSION) >= SAVED_THROTTLES
}

impl Throttle {
    pub fn value<'a>(&self, image: &'a Image) -> Option<&'a str> {
        image.config(&self.resource)?.get(self.key).map(|value| &**value)
    }

    /// The operator's value. One that was set during the operation replaces the saved one.
    pub fn operators_value(&self, image: &Image) -> Option<String> {
        let current = self.value(image).filter(|_| are_saved(image));
        let Some(saved) = image.documents().get(&self.document_key(image)) else { return current.map(str::to_owned) };

        let mut lines = saved.value.splitn(2, '\n');
        let is_unchanged = lines.next() == current;
        if is_unchanged { lines.next().map(str::to_owned) } else { current.map(str::to_owned) }
    }

    /// `None` restores the operator's value.
    pub fn set(&self, draft: &mut Draft, own: Option<&str>, defaults: &Defaults) {
        let operators = self.operators_value(draft.image());
        self.save(draft, own, operators.as_deref());

        let value = own.map(str::to_owned).or(operators);
        if self.value(draft.image()) != value.as_deref() {
            let op = if value.is_some() { ConfigOpKind::Set } else { ConfigOpKind::Delete };
            let ops = vec![ConfigOp { key: self.key.to_owned(), op, value }];
            let change = ConfigChange { resource: self.resource.clone(), ops, replace: false };
            // Cannot fail: the resource exists and the value is valid.
            drop(configs::alter(draft, &[change], defaults));
        }
    }

    /// Whether no operation holds the setting. False below the level that records this.
    pub fn is_released(&self, image: &Image) -> bool {
        are_saved(image) && !self.is_held(image)
    }

    /// Whether an operation holds the setting. False below the level that records this.
    pub fn is_held(&self, image: &Image) -> bool {
        image.documents().get(&self.document_key(image)).is_some()
    }

    /// Marks the present value as that of an operation.
    pub fn adopt(&self, draft: &mut Draft) {
        let own = self.value(draft.image()).map(str::to_owned);
        self.save(draft, own.as_deref(), None);
    }

    fn save(&self, draft: &mut Draft, own: Option<&str>, operators: Option<&str>) {
        let key = self.document_key(draft.image());
        let value = own.map(|own| operators.map_or_else(|| own.to_owned(), |operators| format!("{own}\n{operators}")));
        if !are_saved(draft.image()) || draft.image().documents().get(&key).map(|it| &it.value) == value.as_ref() {
            return;
        }

        draft.push(match value {
            Some(value) => {
                Record::Document(Box::new(Document { key, version: 1, value, topic: None, shards: Vec::new() }))
            }
            None => Record::RemoveDocument { key },
        });
    }

    fn document_key(&self, image: &Image) -> String {
        let name = &self.resource.name;
        match image.topic(name).filter(|_| self.resource.kind == ResourceKind::Topic) {
            Some(topic) => format!("{THROTTLE_KEY_PREFIX}{}/{}", topic.id, self.key),
            None => format!("{THROTTLE_KEY_PREFIX}{name}/{}", self.key),
        }
    }
}

/// Once no operation is open, any document belongs to a deleted topic or an unregistered broker.
pub(super) fn remove_leftovers(draft: &mut Draft) {
    if draft.image().operations().open().is_none() {
        let keys: Vec<String> = draft.image().documents().under(THROTTLE_KEY_PREFIX).map(|it| it.key.clone()).collect();
        for key in keys {
            draft.push(Record::RemoveDocument { key });
        }
    }
}
