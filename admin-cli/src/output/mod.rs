//! Results as tables, JSON or YAML, and progress bars.

mod progress;
mod render;
mod table;

pub use progress::Progress;
pub use render::{Answer, Each, Format, Output, Page, Silent, complain, emit, is_saved, print, unread};
pub use table::{Cell, Columns, Row, list, listed};
