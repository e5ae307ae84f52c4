//! The properties of one operation.

pub(crate) use millrace_frontend::quotas::Traffic;

#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub name: &'static str,
    pub route: &'static str,
    pub max_body: usize,
    pub note: &'static str,
    pub kind: Kind,
    pub traffic: Traffic,
    /// Whether clients make the change all the time, so that the audit log omits it.
    pub is_routine: bool,
}

impl Row {
    /// Whether the operation changes nothing. AWS's names say so.
    pub fn is_read_only(&self) -> bool {
        self.traffic == Traffic::Consume
            || ["Describe", "Discover", "Get", "List", "Query", "Scan"].iter().any(|verb| self.name.starts_with(verb))
    }
}

/// How a request is read and authenticated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Buffered,
    Upload,
    Unsigned,
}
