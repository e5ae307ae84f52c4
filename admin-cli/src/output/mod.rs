//! Results as tables, JSON or YAML, and progress bars.

mod progress;
mod render;
mod table;

pub use millrace_admin::text::list;
pub use progress::Progress;
pub use render::{
    Each, Format, Output, Page, Render, Silent, Summary, emit, is_redirected_to_file, print, report_error, unread, warn,
};
pub use table::{Cell, Columns, Row, listed};
