//! What other brokers need to know about this one's readiness.

pub trait Readiness: Send + Sync {
    /// Whether this broker would be unready even if it were exempt from waiting for its replicas.
    fn declines_exemption(&self) -> bool;

    /// Whether a rollout waits for this broker to become ready.
    fn holds_rollout(&self) -> bool;
}
