//! Digests, HMAC and PBKDF2. Algorithms have OpenSSL's names, in any case and with or without hyphens.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};
use md5::{Digest, Md5};
use mlua::BString;

/// Maximum number of HMAC computations in one derivation. The time limit of Lua code cannot interrupt them.
const PBKDF2_ROUNDS_MAX: usize = 2_000_000;

const MD5_BLOCK_BYTES: usize = 64;

pub(super) fn digest((name, data): (String, BString)) -> Result<BString, String> {
    let algorithm = match &*normalized(&name) {
        "md5" => return Ok(Md5::digest(&data[..]).to_vec().into()),
        "sha1" => &digest::SHA1_FOR_LEGACY_USE_ONLY,
        "sha224" => &digest::SHA224,
        "sha256" => &digest::SHA256,
        "sha384" => &digest::SHA384,
        "sha512" => &digest::SHA512,
        "sha512256" => &digest::SHA512_256,
        "sha3256" => &digest::SHA3_256,
        "sha3384" => &digest::SHA3_384,
        "sha3512" => &digest::SHA3_512,
        _ => return Err(unsupported(&name, "md5, sha1, sha224, sha256, sha384, sha512 or sha3-256 to sha3-512")),
    };
    Ok(digest::digest(algorithm, &data).as_ref().into())
}

pub(super) fn hmac((name, key, data): (String, BString, BString)) -> Result<BString, String> {
    let algorithm = match &*normalized(&name) {
        "md5" => return Ok(hmac_md5(&key, &data).into()),
        "sha1" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "sha224" => hmac::HMAC_SHA224,
        "sha256" => hmac::HMAC_SHA256,
        "sha384" => hmac::HMAC_SHA384,
        "sha512" => hmac::HMAC_SHA512,
        _ => return Err(unsupported(&name, "md5, sha1, sha224, sha256, sha384 or sha512")),
    };
    Ok(hmac::sign(&hmac::Key::new(algorithm, &key), &data).as_ref().into())
}

pub(super) fn pbkdf2(
    (name, password, salt, iterations, length): (String, BString, BString, u32, u16),
) -> Result<BString, String> {
    let (algorithm, block_bytes) = match &*normalized(&name) {
        "sha1" => (pbkdf2::PBKDF2_HMAC_SHA1, digest::SHA1_OUTPUT_LEN),
        "sha256" => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
        "sha384" => (pbkdf2::PBKDF2_HMAC_SHA384, digest::SHA384_OUTPUT_LEN),
        "sha512" => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        _ => return Err(unsupported(&name, "sha1, sha256, sha384 or sha512")),
    };
    let mut derived = vec![0; length.into()];
    let iterations_max = PBKDF2_ROUNDS_MAX / derived.len().div_ceil(block_bytes).max(1);
    let Some(iterations) = NonZeroU32::new(iterations).filter(|count| count.get() as usize <= iterations_max) else {
        return Err(format!("PBKDF2 takes 1 to {iterations_max} iterations for {length} bytes, not {iterations}"));
    };
    if length > 0 {
        pbkdf2::derive(algorithm, iterations, &salt, &password, &mut derived);
    }
    Ok(derived.into())
}

/// Returns one spelling of the name of a digest: `sha256` for `SHA2-256` and `RSA-SHA256`, too.
pub(super) fn normalized(name: &str) -> String {
    name.to_ascii_lowercase().trim_start_matches("rsa-").replace("sha2-", "sha").replace(['-', '/'], "")
}

/// RFC 2104 with MD5, which aws-lc-rs does not offer.
fn hmac_md5(key: &[u8], data: &[u8]) -> Vec<u8> {
    let mut block = if key.len() > MD5_BLOCK_BYTES { Md5::digest(key).to_vec() } else { key.to_vec() };
    block.resize(MD5_BLOCK_BYTES, 0);
    let pass = |pad: u8, data: &[u8]| {
        let padded: Vec<u8> = block.iter().map(|byte| byte ^ pad).collect();
        Md5::new().chain_update(padded).chain_update(data).finalize().to_vec()
    };
    pass(0x5c, &pass(0x36, data))
}

fn unsupported(name: &str, supported: &str) -> String {
    format!("invalid digest type \"{name}\": use {supported}")
}
