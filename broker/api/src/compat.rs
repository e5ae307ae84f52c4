//! The paths and signatures of earlier releases.

pub use crate::context::Response as Answer;

#[doc(hidden)]
impl crate::Cx {
    pub fn check_node(&self, node: i32) -> Result<(), String> {
        self.verify_node(node).map_err(|error| error.message)
    }
}

pub(crate) mod in_acl_bindings {
    pub use crate::acl_bindings::{
        AclCodes as Codes, InvalidBinding as NoRule, UNKNOWN_ELEMENT as UNKNOWN, binding as rule,
    };
}

pub(crate) mod in_authentication {
    pub use crate::authentication::{authenticate as take_token, handshake as shake_hands, reject as turn_away};
}

pub(crate) mod in_delayed_fetch {
    use millrace_net::ResponseMemory;
    use millrace_replica::DelayedFetch;

    use crate::delayed_fetch::{Limits, Wait, read_once};
    pub use crate::delayed_fetch::{
        PartitionRead as Item, ReadResult as Found, Requester as Who, record_metrics as count,
    };

    pub async fn read(items: &[Item], limits: Limits, memory: &ResponseMemory) -> Vec<Found> {
        let mut wait = Wait::start(limits);
        loop {
            let results = read_once(items, limits, memory).await;
            if items.is_empty() || wait.is_over(&results) {
                return results;
            }
            wait.for_more(items, results, DelayedFetch::new(limits.min_bytes)).await;
        }
    }
}

pub(crate) mod in_delegation_tokens {
    pub use crate::delegation_tokens::ERROR_TIMESTAMP as NEVER_MS;
}

pub(crate) mod in_error_codes {
    pub use crate::error_codes::{ProduceError as Refusal, invalid_batch as not_one_batch};
}

pub(crate) mod in_fetch {
    use millrace_wire::fetch::FetchResponse;
    use millrace_wire::messages::FetchRequest;

    use crate::{Cx, Response};

    pub fn handle(cx: Cx, request: FetchRequest) -> impl Future<Output = Response<FetchResponse>> + Send + 'static {
        let served = crate::handlers::fetch::serve(cx, request, false);
        async move {
            match served.await {
                Response::Send(streamed) => Response::Send(streamed.response),
                Response::SendAndClose(streamed, reason) => Response::SendAndClose(streamed.response, reason),
                Response::NoResponse => Response::NoResponse,
                Response::Close(reason) => Response::Close(reason),
            }
        }
    }
}

pub(crate) mod in_topic_metadata {
    pub use crate::topic_metadata::ListenerView as Reachable;
}
