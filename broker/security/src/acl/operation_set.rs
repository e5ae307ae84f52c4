//! The `authorized_operations` bit field (KIP-430).

use millrace_metadata::acl::Operation;

/// As returned by Metadata, DescribeCluster and DescribeGroups: bit n is the operation with code n.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OperationSet(u32);

impl OperationSet {
    /// The wire value when the client did not request the field.
    pub const NOT_REQUESTED: i32 = i32::MIN;

    /// Adds an operation.
    #[must_use]
    pub fn with(self, operation: Operation) -> Self {
        Self(self.0 | 1 << operation.code())
    }

    /// The wire value.
    pub fn bits(self) -> i32 {
        self.0 as i32
    }
}
