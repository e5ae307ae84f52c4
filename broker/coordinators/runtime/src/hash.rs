//! Java's `String.hashCode`, which maps keys to partitions.

/// Hashes UTF-16 code units with wrapping arithmetic.
pub fn java_string_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// The partition of `__consumer_offsets` that has a group.
pub fn group_partition(group_id: &str, partitions: i32) -> i32 {
    (java_string_hash(group_id) & i32::MAX) % partitions
}

#[cfg(test)]
mod tests {
    use super::java_string_hash;

    #[test]
    fn matches_java_hash_code() {
        // Expected values come from `String.hashCode` on a JVM.
        for (text, hash) in [
            ("", 0),
            ("a", 97),
            ("console-consumer-12345", 158_455_506),
            ("my-group", -1_906_497_762),
            ("größe-😀", 175_616_671),
        ] {
            assert_eq!(java_string_hash(text), hash, "{text}");
        }
    }
}
