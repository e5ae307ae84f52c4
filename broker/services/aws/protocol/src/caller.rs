//! Whom the memory and the traffic of a call are charged to.

use std::sync::Arc;

use millrace_http::{Holder, Pace};
use millrace_security::Principal;

use crate::quotas::Charge;

pub(crate) struct Caller {
    pub holder: Holder,
    pub charge: Arc<Charge>,
}

impl Caller {
    pub fn new(principal: &Principal, pace: Pace, charge: Arc<Charge>) -> Caller {
        Caller { holder: Holder { caller: principal.to_string().into(), pace }, charge }
    }
}
