//! The id of a cluster that has a secret: random, made by the first node, and adopted by all others.
//!
//! A node that has never met a peer makes an id of its own, a UUID of version 7, which starts with its time of
//! creation. When nodes connect, all of them adopt the smallest id, which is that of the first node. A node sends the
//! id to each connected peer whose id is greater. Ids that are not such UUIDs are never replaced: with certificate
//! files, and in earlier versions, the id is a fingerprint of the certificate authority.

use uuid::Uuid;

/// Extension number in `Heartbeat::extensions` of the cluster id that the receiver has to adopt.
pub const CLUSTER_ID: u16 = 3;

/// Whether a node with the id `own` has to adopt the id `other`.
pub fn is_replaced_by(own: &str, other: &str) -> bool {
    other < own && is_adoptable(own) && is_adoptable(other)
}

fn is_adoptable(id: &str) -> bool {
    Uuid::try_parse(id).is_ok_and(|uuid| uuid.get_version_num() == 7 && uuid.to_string() == id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_id_of_the_same_form_is_adopted() {
        let (first, second) = ("019b32a0-0000-7000-8000-000000000009", "019b32a1-0000-7000-8000-000000000001");
        let check =
            |own: &str, other: &str, expected| assert_eq!(is_replaced_by(own, other), expected, "{own} {other}");
        check(second, first, true);
        check(first, second, false);
        check(first, first, false);
        check(first, "0123456789abcdef", false);
        check("fedcba9876543210", first, false);
        check(second, "019b32a0-0000-4000-8000-000000000009", false);
        check(second, "019B32A0-0000-7000-8000-000000000009", false);
        check(second, "", false);
    }
}
