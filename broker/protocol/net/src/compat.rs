//! The paths and signatures of earlier releases.

pub use crate::{
    BatchSequence as Place, MinRate as Pace, RequestTiming as Spent, ResponseMemory as AnswerMemory, Timeouts as Times,
};

pub(crate) mod in_tls {
    pub use crate::tls::ReadAhead as Ahead;
}
