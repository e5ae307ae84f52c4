//! What all verbs have in common, so that each of them is only its arguments, its requests and its answer.

mod answer;
mod client_error;
mod consent;
mod cx;
mod error;
mod example;
mod exit;
mod interrupt;
mod progress;
mod prompt;
mod table;
mod verb;

pub use answer::{Answer, Each, Format, Output, Page, Silent, complain, emit, is_saved, print, unread};
pub use consent::{Consent, DryRun};
pub use cx::Cx;
pub use error::{Error, check};
pub use example::{Example, Stage, example, help};
pub use exit::Exit;
pub use interrupt::{Interrupts, Stop};
pub use progress::Progress;
pub use prompt::ask_secret;
pub use table::{Cell, Columns, Row, list, listed, some, visible};
pub(crate) use verb::noun;
pub use verb::{Noun, Verb};
