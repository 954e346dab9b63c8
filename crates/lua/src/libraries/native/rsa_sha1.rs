//! RSA signatures with SHA-1 (RFC 8017, section 8.2), as OAuth 1 and the signed URLs of CloudFront need them. aws-lc-rs
//! only verifies these.
//!
//! The time of `BigUint::modpow` depends on its operands. So both the base and the exponent are blinded with fresh
//! random numbers.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use aws_lc_rs::rand;
use num_bigint::BigUint;

use crate::libraries::native::key::Key;

/// The DER encoding of a `DigestInfo` for SHA-1, up to the digest.
const DIGEST_INFO: &[u8] = b"\x30\x21\x30\x09\x06\x05\x2b\x0e\x03\x02\x1a\x05\x00\x04\x14";
/// Size in bytes of the factor that blinds the exponent.
const EXPONENT_BLIND_BYTES: usize = 16;

pub(super) fn sign(key: &Key, message: &[u8]) -> Result<Vec<u8>, String> {
    // This also checks that the key is private, consistent, and has at least 2,048 bits.
    let len = key.rsa_pair()?.public_modulus_len();
    let number = |name| key.member(name).map(BigUint::from_bytes_be);
    let modulus = number("n")?;
    let public = number("e")?;
    let private = number("d")?;
    let order = (number("p")? - 1_u32) * (number("q")? - 1_u32);
    let end = [&[0], DIGEST_INFO, digest(&SHA1_FOR_LEGACY_USE_ONLY, message).as_ref()].concat();
    let encoded = BigUint::from_bytes_be(&[vec![0, 1], vec![0xff; len - 2 - end.len()], end].concat());

    let blind = random(len)? % &modulus;
    let inverse = blind.modinv(&modulus).ok_or("signing failed")?;
    let base = encoded * blind.modpow(&public, &modulus) % &modulus;
    let exponent = private + random(EXPONENT_BLIND_BYTES)? * order;
    let signature = (base.modpow(&exponent, &modulus) * inverse % &modulus).to_bytes_be();
    Ok([vec![0; len - signature.len()], signature].concat())
}

fn random(len: usize) -> Result<BigUint, String> {
    let mut bytes = vec![0; len];
    rand::fill(&mut bytes).map_err(|_| "the system gave no random bytes")?;
    Ok(BigUint::from_bytes_be(&bytes))
}
