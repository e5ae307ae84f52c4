//! A service's table of operations. Routing and the documented table derive from it.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::request::Parts;
use percent_encoding::percent_decode_str;

use crate::call::Call;
use crate::error::Error;
use crate::response::Response;
use crate::row::{Kind, Row, Traffic};

const DEFAULT_MAX_BODY: usize = 1 << 20;

pub type Handler<S> = fn(Arc<S>, Call) -> BoxFuture<'static, Result<Response, Error>>;

/// A table row for an `async fn(Arc<S>, Call) -> Result<Response, Error>`.
#[macro_export]
macro_rules! operation {
    ($name:literal, $handler:path) => {
        $crate::Operation::new($name, Some(|state, call| Box::pin($handler(state, call))))
    };
}

/// One row. `S` is the service's state.
pub struct Operation<S> {
    row: Row,
    handler: Option<Handler<S>>,
}

impl<S> Operation<S> {
    /// Use [`operation!`](crate::operation).
    pub const fn new(name: &'static str, handler: Option<Handler<S>>) -> Self {
        Operation {
            row: Row {
                name,
                route: "",
                max_body: DEFAULT_MAX_BODY,
                note: "",
                kind: Kind::Buffered,
                traffic: Traffic::None,
                is_routine: false,
            },
            handler,
        }
    }

    /// An operation of AWS that is answered with an error.
    pub const fn not_implemented(name: &'static str) -> Self {
        Self::new(name, None)
    }

    /// For rest-json: the method and path, as in `GET /v1/clusters/{clusterArn}`.
    #[must_use]
    pub const fn route(mut self, route: &'static str) -> Self {
        self.row.route = route;
        self
    }

    /// Raises the limit of 1 MiB on the request body.
    #[must_use]
    pub const fn max_body(mut self, bytes: usize) -> Self {
        self.row.max_body = bytes;
        self
    }

    /// The request holds records, and counts against `producer_byte_rate`. Its parsed size is not measured, so the input
    /// type must bound its lists and skip unknown members.
    #[must_use]
    pub const fn produces(mut self) -> Self {
        self.row.traffic = Traffic::Produce;
        self
    }

    /// The response holds records, and counts against `consumer_byte_rate`.
    #[must_use]
    pub const fn consumes(mut self) -> Self {
        self.row.traffic = Traffic::Consume;
        self
    }

    /// Like an offset commit, the change is not written to the audit log. A denial is.
    #[must_use]
    pub const fn routine(mut self) -> Self {
        self.row.is_routine = true;
        self
    }

    /// The handler reads the body as it arrives, from [`Call::upload`]. The signature covers only the headers.
    #[must_use]
    pub const fn upload(mut self) -> Self {
        self.row.kind = Kind::Upload;
        self
    }

    /// The request has no signature and no body. The handler must check a token of its own.
    #[must_use]
    pub const fn unsigned(mut self) -> Self {
        self.row.kind = Kind::Unsigned;
        self.max_body(0)
    }

    /// How the operation differs from AWS's, for the manual and for the error of one that is not implemented.
    #[must_use]
    pub const fn note(mut self, note: &'static str) -> Self {
        self.row.note = note;
        self
    }
}

pub struct Api<S: 'static> {
    /// The service in a signature's scope, and the prefix of its IAM actions.
    pub signing_name: &'static str,
    /// What precedes the dot in `X-Amz-Target`. Empty for rest-json.
    pub target_prefix: &'static str,
    pub operations: &'static [Operation<S>],
}

impl<S: Send + Sync + 'static> Api<S> {
    pub fn serve(&self, state: &Arc<S>) -> Service {
        let bind = |handler: Handler<S>| -> BoundHandler {
            let state = state.clone();
            Box::new(move |call| handler(state.clone(), call))
        };
        let operations = self.operations.iter().map(|operation| (operation.row, operation.handler.map(bind))).collect();
        Service { signing_name: self.signing_name, target_prefix: self.target_prefix, operations }
    }

    /// The manual's table: one row for each operation with a note, and one for each kind without.
    pub fn markdown(&self) -> String {
        let mut rows: Vec<(bool, &str, Vec<&str>)> = Vec::new();
        for Operation { row, handler } in self.operations {
            match rows.iter_mut().find(|(served, note, _)| (*served, *note) == (handler.is_some(), row.note)) {
                Some((.., names)) => names.push(row.name),
                None => rows.push((handler.is_some(), row.note, vec![row.name])),
            }
        }

        rows.sort_by_key(|(served, note, _)| (!served, !note.is_empty()));
        let line = |(served, note, names): (bool, &str, Vec<&str>)| {
            format!("| {} | {} | {note} |\n", names.join(", "), if served { "yes" } else { "no" })
        };
        format!(
            "| Operations | Implemented | Notes |\n|---|---|---|\n{}",
            rows.into_iter().map(line).collect::<String>()
        )
    }
}

pub(crate) type BoundHandler = Box<dyn Fn(Call) -> BoxFuture<'static, Result<Response, Error>> + Send + Sync>;

/// An [`Api`] with its state.
pub struct Service {
    pub(crate) signing_name: &'static str,
    target_prefix: &'static str,
    operations: Vec<(Row, Option<BoundHandler>)>,
}

/// The operation that a request selects.
pub(crate) struct Selected<'a> {
    pub service: &'static str,
    pub row: Row,
    pub handler: Option<&'a BoundHandler>,
    pub labels: Vec<(&'static str, String)>,
}

impl Service {
    pub(crate) fn select(&self, request: &Parts) -> Option<Selected<'_>> {
        let target = request.headers.get("x-amz-target").and_then(|target| target.to_str().ok()?.split_once('.'));
        let matching = self.operations.iter().filter_map(|(row, handler)| {
            let labels = match target {
                _ if self.target_prefix.is_empty() => match_route(row.route, request)?,
                Some(target) if target == (self.target_prefix, row.name) && request.method == "POST" => Vec::new(),
                _ => return None,
            };
            Some(Selected { service: self.signing_name, row: *row, handler: handler.as_ref(), labels })
        });
        // A literal segment takes precedence over a label.
        matching.min_by_key(|selected| selected.labels.len())
    }
}

fn match_route(route: &'static str, request: &Parts) -> Option<Vec<(&'static str, String)>> {
    let (_, pattern) = route.split_once(' ').filter(|(method, _)| request.method == *method)?;
    let mut segments = request.uri.path().trim_end_matches('/').split('/');
    let mut labels = Vec::new();
    for expected in pattern.trim_end_matches('/').split('/') {
        let segment = segments.next()?;
        match expected.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
            Some(name) => labels.push((name, percent_decode_str(segment).decode_utf8().ok()?.into_owned())),
            None if expected == segment => {}
            None => return None,
        }
    }

    segments.next().is_none().then_some(labels)
}
