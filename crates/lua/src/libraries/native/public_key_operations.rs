//! Signatures with RSA, ECDSA and Ed25519, and encryption with RSA.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{
    self, OaepAlgorithm, OaepPrivateDecryptingKey, OaepPublicEncryptingKey, Pkcs1PrivateDecryptingKey,
    Pkcs1PublicEncryptingKey, PrivateDecryptingKey, PublicEncryptingKey,
};
use aws_lc_rs::signature::{
    self, EcdsaSigningAlgorithm, EcdsaVerificationAlgorithm, RsaEncoding, RsaParameters, UnparsedPublicKey,
};
use mlua::BString;

use crate::libraries::native::hash::normalized;
use crate::libraries::native::key::{EllipticCurve, Key, KeyFamily};
use crate::libraries::native::rsa_sha1;

/// The key, the name of the digest, and the form of the signature: `pss` for RSA, `raw` for ECDSA, or none for the
/// default of OpenSSL.
pub(super) fn sign((key, digest, form, message): (Key, String, Option<String>, BString)) -> Result<BString, String> {
    let digest = normalized(&digest);
    let random = SystemRandom::new();
    let signed = match key.family()? {
        KeyFamily::Rsa => {
            let encoding: &'static dyn RsaEncoding = match (&*digest, form.as_deref() == Some("pss")) {
                ("sha1", false) => return rsa_sha1::sign(&key, &message).map(BString::from),
                ("sha256", false) => &signature::RSA_PKCS1_SHA256,
                ("sha384", false) => &signature::RSA_PKCS1_SHA384,
                ("sha512", false) => &signature::RSA_PKCS1_SHA512,
                ("sha256", true) => &signature::RSA_PSS_SHA256,
                ("sha384", true) => &signature::RSA_PSS_SHA384,
                ("sha512", true) => &signature::RSA_PSS_SHA512,
                _ => return Err(unsupported_digest(&digest, "RSA", "sha256, sha384 or sha512")),
            };
            let pair = key.rsa_pair()?;
            let mut signed = vec![0; pair.public_modulus_len()];
            pair.sign(encoding, &random, &message, &mut signed).map(|()| signed)
        }
        KeyFamily::Ecdsa(curve) => {
            let pair = key.ecdsa_pair(ecdsa(curve, &digest, form.as_deref())?.0)?;
            pair.sign(&random, &message).map(|signed| signed.as_ref().to_vec())
        }
        KeyFamily::Ed25519 => key.ed25519_pair()?.try_sign(&message).map(|signed| signed.as_ref().to_vec()),
    };
    signed.map(BString::from).map_err(|_| "signing failed".to_owned())
}

/// Whether a signature is valid. The arguments are those of [`sign`], and the signature.
pub(super) fn verify(
    (key, digest, form, message, signed): (Key, String, Option<String>, BString, BString),
) -> Result<bool, String> {
    let digest = normalized(&digest);
    let verified = match key.family()? {
        KeyFamily::Rsa => {
            let parameters: &RsaParameters = match (&*digest, form.as_deref() == Some("pss")) {
                ("sha1", false) => &signature::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
                ("sha256", false) => &signature::RSA_PKCS1_2048_8192_SHA256,
                ("sha384", false) => &signature::RSA_PKCS1_2048_8192_SHA384,
                ("sha512", false) => &signature::RSA_PKCS1_2048_8192_SHA512,
                ("sha256", true) => &signature::RSA_PSS_2048_8192_SHA256,
                ("sha384", true) => &signature::RSA_PSS_2048_8192_SHA384,
                ("sha512", true) => &signature::RSA_PSS_2048_8192_SHA512,
                _ => return Err(unsupported_digest(&digest, "RSA", "sha256, sha384 or sha512")),
            };
            let public = key.rsa_public()?;
            if public.n.len() < 2048 / 8 {
                return Err(format!("the RSA key has {} bits: use at least 2048", public.n.len() * 8));
            }
            public.verify(parameters, &message, &signed)
        }
        KeyFamily::Ecdsa(curve) => {
            UnparsedPublicKey::new(ecdsa(curve, &digest, form.as_deref())?.1, key.point()?).verify(&message, &signed)
        }
        KeyFamily::Ed25519 => UnparsedPublicKey::new(&signature::ED25519, key.member("x")?).verify(&message, &signed),
    };
    Ok(verified.is_ok())
}

/// Encrypts with OAEP and the named digest, or with the padding of PKCS #1 v1.5 if there is none.
pub(super) fn encrypt((key, oaep_digest, plaintext): (Key, Option<String>, BString)) -> Result<BString, String> {
    let key = PublicEncryptingKey::from_der(&key.public_der()?).map_err(|_| "not an RSA key of 2048 to 8192 bits")?;
    let mut output = vec![0; key.key_size_bytes()];
    let length = match oaep_digest.as_deref().map(oaep).transpose()? {
        Some(algorithm) => OaepPublicEncryptingKey::new(key)
            .and_then(|key| Ok(key.encrypt(algorithm, &plaintext, &mut output, None)?.len())),
        None => Pkcs1PublicEncryptingKey::new(key).and_then(|key| Ok(key.encrypt(&plaintext, &mut output)?.len())),
    };
    output.truncate(length.map_err(|_| "data too large for key size")?);
    Ok(output.into())
}

/// Reverses [`encrypt`].
pub(super) fn decrypt((key, oaep_digest, ciphertext): (Key, Option<String>, BString)) -> Result<BString, String> {
    let key = PrivateDecryptingKey::from_pkcs8(&key.private_der()?).map_err(|_| "not an RSA key")?;
    let mut output = vec![0; key.key_size_bytes()];
    let length = match oaep_digest.as_deref().map(oaep).transpose()? {
        Some(algorithm) => OaepPrivateDecryptingKey::new(key)
            .and_then(|key| Ok(key.decrypt(algorithm, &ciphertext, &mut output, None)?.len())),
        None => Pkcs1PrivateDecryptingKey::new(key).and_then(|key| Ok(key.decrypt(&ciphertext, &mut output)?.len())),
    };
    output.truncate(length.map_err(|_| "bad decrypt")?);
    Ok(output.into())
}

fn ecdsa(
    curve: &EllipticCurve,
    digest: &str,
    form: Option<&str>,
) -> Result<(&'static EcdsaSigningAlgorithm, &'static EcdsaVerificationAlgorithm), String> {
    if digest != curve.digest {
        return Err(unsupported_digest(digest, curve.name, curve.digest));
    }
    Ok(if form == Some("raw") { curve.raw } else { curve.der })
}

fn oaep(digest: &str) -> Result<&'static OaepAlgorithm, String> {
    match &*normalized(digest) {
        "sha1" => Ok(&rsa::OAEP_SHA1_MGF1SHA1),
        "sha256" => Ok(&rsa::OAEP_SHA256_MGF1SHA256),
        "sha384" => Ok(&rsa::OAEP_SHA384_MGF1SHA384),
        "sha512" => Ok(&rsa::OAEP_SHA512_MGF1SHA512),
        _ => Err(unsupported_digest(digest, "OAEP", "sha1, sha256, sha384 or sha512")),
    }
}

fn unsupported_digest(digest: &str, algorithm: &str, supported: &str) -> String {
    format!("unsupported digest \"{digest}\" for {algorithm}: use {supported}")
}
