//! How a finding appears on a terminal.

use millrace_admin::doctor::{Finding, Severity};

use crate::output::{Cell, Page};

pub fn show(finding: &Finding, page: &mut Page) {
    page.gap();
    let what = finding.what.clone();
    let head = match finding.severity {
        Severity::Problem => ("PROBLEM", Cell::bad(what)),
        Severity::Warning => ("WARNING", Cell::warning(what)),
        Severity::Note => ("NOTE", what.into()),
    };
    let remedy = ("remedy ", finding.remedy.as_str().into());
    match &finding.command {
        Some(command) => page.fields([head, remedy, ("command", command.as_str().into())]),
        None => page.fields([head, remedy]),
    }
}
