//! RSA signatures with SHA-1 (RFC 8017, section 8.2), as OAuth 1 and the signed URLs of CloudFront need them. aws-lc-rs
//! only verifies these.
//!
//! The time of crypto-bigint's operations depends only on the widths of their operands, and those follow from the
//! lengths of the modulus and the primes.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use aws_lc_rs::signature::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY;
use crypto_bigint::modular::{BoxedMontyForm, BoxedMontyParams};
use crypto_bigint::{BoxedUint, ConcatenatingMul};

use crate::libraries::native::key::Key;

/// The DER encoding of a `DigestInfo` for SHA-1, up to the digest.
const DIGEST_INFO: &[u8] = b"\x30\x21\x30\x09\x06\x05\x2b\x0e\x03\x02\x1a\x05\x00\x04\x14";
const FAILED: &str = "signing failed";

pub(super) fn sign(key: &Key, message: &[u8]) -> Result<Vec<u8>, String> {
    // This also checks that the key is private, consistent, and has at least 2,048 bits.
    let len = key.rsa_pair()?.public_modulus_len();
    let end = [&[0], DIGEST_INFO, digest(&SHA1_FOR_LEGACY_USE_ONLY, message).as_ref()].concat();
    let encoded = [vec![0, 1], vec![0xff; len - 2 - end.len()], end].concat();

    let power = private_power(key, &integer(&encoded, len)?)?.to_be_bytes();
    let signature = &power[power.len().saturating_sub(len)..];

    // A signature that is wrong for only one of the primes would reveal them.
    key.rsa_public()?.verify(&RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, message, signature).map_err(|_| FAILED)?;
    Ok(signature.to_vec())
}

/// Raises a number to the private exponent, by the Chinese remainder theorem (RFC 8017, section 5.2.1).
fn private_power(key: &Key, base: &BoxedUint) -> Result<BoxedUint, String> {
    let len = key.number("p")?.len().max(key.number("q")?.len());
    let number = |name| integer(key.number(name)?, len);
    let prime = |number: BoxedUint| number.into_odd().into_option().map(BoxedMontyParams::new).ok_or(FAILED);
    let p = prime(number("p")?)?;
    let q = prime(number("q")?)?;

    let modulo_p = residue(base, &p).pow(&number("dp")?);
    let modulo_q = residue(base, &q).pow(&number("dq")?).retrieve();
    let factor = (modulo_p - residue(&modulo_q, &p)) * residue(&number("qi")?, &p);
    Ok(factor.retrieve().concatenating_mul(number("q")?).wrapping_add(modulo_q))
}

fn residue(number: &BoxedUint, prime: &BoxedMontyParams) -> BoxedMontyForm {
    BoxedMontyForm::new(number.rem(prime.modulus().as_nz_ref()), prime)
}

/// Returns a number with a width of `len` bytes, whatever its value.
fn integer(bytes: &[u8], len: usize) -> Result<BoxedUint, String> {
    let bits = u32::try_from(8 * len).map_err(|_| FAILED)?;
    Ok(BoxedUint::from_be_slice(bytes, bits).map_err(|_| FAILED)?)
}
