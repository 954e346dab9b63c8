//! What a node reports about its database, and the encoding in `Hello` and `Heartbeat` frames.

use tidegate_base::order::Order;
use tidegate_proto::frame::{Extensions, extension};

/// Extension number in `Hello::extensions`: hash of the configured address of the sender's database. A node without
/// this extension reports nothing about its database.
const ADDRESS: u16 = 2;
/// Extension number in `Heartbeat::extensions`: the current instance of the sender's database.
const INSTANCE: u16 = 7;
/// Extension number in `Heartbeat::extensions`: flags, the checked instance of the receiver, and earlier instances.
const DETAILS: u16 = 8;

/// Flags in `DETAILS`.
const IS_UNREACHABLE: u8 = 1;
const HAS_CHECKED: u8 = 2;

/// Maximum number of instances that a node keeps and reports, including the current one.
pub const INSTANCES_MAX: usize = 4;

/// The report of a node to one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DatabaseClaim {
    /// The instances at the sender's address, newest first. Empty if the current one is not known.
    pub instances: Vec<u64>,
    /// Whether the sender's last attempt to read its database failed.
    pub is_unreachable: bool,
    /// An instance of the receiver. The sender has read its own database since it received this instance.
    pub checked: Option<u64>,
}

impl DatabaseClaim {
    /// Reads the claim in a heartbeat. Incomplete values count as missing.
    pub fn decode(extensions: &Extensions) -> Self {
        let mut instances: Vec<u64> = numbers(extension(extensions, INSTANCE).unwrap_or_default()).take(1).collect();
        let (flags, rest) = extension(extensions, DETAILS).and_then(<[u8]>::split_first).unwrap_or((&0, &[]));
        let mut rest = numbers(rest);
        let checked = if flags & HAS_CHECKED == 0 { None } else { rest.next() };
        if !instances.is_empty() {
            instances.extend(rest.take(INSTANCES_MAX - 1));
        }
        Self { instances, is_unreachable: flags & IS_UNREACHABLE != 0, checked }
    }

    /// Adds the claim to the extensions of a heartbeat.
    pub fn encode(&self, extensions: &mut Extensions) {
        extensions.extend(self.instance().map(|instance| (INSTANCE, instance.to_le_bytes().to_vec())));
        let flags = (u8::from(self.is_unreachable) * IS_UNREACHABLE) | (u8::from(self.checked.is_some()) * HAS_CHECKED);
        let numbers = self.checked.iter().chain(self.instances.iter().skip(1));
        let details: Vec<u8> = std::iter::once(flags).chain(numbers.flat_map(|number| number.to_le_bytes())).collect();
        if details != [0] {
            extensions.push((DETAILS, details));
        }
        extensions.order_by_key(|(number, _)| *number);
    }

    pub fn instance(&self) -> Option<u64> {
        self.instances.first().copied()
    }
}

/// Adds the hash of the database's address to the extensions of a `Hello`.
pub(crate) fn add_address(address: u64, extensions: &mut Extensions) {
    extensions.push((ADDRESS, address.to_le_bytes().to_vec()));
    extensions.order_by_key(|(number, _)| *number);
}

/// Returns the hash of the database's address in the extensions of a `Hello`.
pub(super) fn address(extensions: &Extensions) -> Option<u64> {
    numbers(extension(extensions, ADDRESS)?).next()
}

fn numbers(bytes: &[u8]) -> impl Iterator<Item = u64> + '_ {
    bytes.as_chunks::<8>().0.iter().copied().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn claims_have_the_specified_bytes() {
        let check = |claim: DatabaseClaim, expected: &[(u16, &[u8])]| {
            let mut extensions = Extensions::new();
            claim.encode(&mut extensions);
            assert_eq!(extensions.iter().map(|(number, bytes)| (*number, &bytes[..])).collect::<Vec<_>>(), expected);
            assert_eq!(DatabaseClaim::decode(&extensions), claim);
        };
        check(DatabaseClaim::default(), &[]);
        check(DatabaseClaim { is_unreachable: true, ..DatabaseClaim::default() }, &[(8, &[1])]);
        check(DatabaseClaim { instances: vec![5], ..DatabaseClaim::default() }, &[(7, &[5, 0, 0, 0, 0, 0, 0, 0])]);
        check(
            DatabaseClaim { instances: vec![5, 4], is_unreachable: false, checked: Some(9) },
            &[(7, &[5, 0, 0, 0, 0, 0, 0, 0]), (8, &[2, 9, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0])],
        );
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_give_a_bounded_claim(instance: Vec<u8>, details: Vec<u8>) {
            let claim = DatabaseClaim::decode(&vec![(INSTANCE, instance), (DETAILS, details)]);
            prop_assert!(claim.instances.len() <= INSTANCES_MAX);
        }
    }
}
