//! AES in the modes of OpenSSL that plugins use, and ChaCha20-Poly1305.

use aws_lc_rs::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::cipher::{self, DecryptingKey, DecryptionContext, EncryptingKey, EncryptionContext, UnboundCipherKey};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::iv::FixedLength;
use mlua::{BString, FromLua, Lua, Table, Value};

const BLOCK_BYTES: usize = 16;

/// The parameters of one encryption or decryption. The length of the key selects the variant of AES.
pub(super) struct CipherParameters {
    /// `ecb`, `cbc`, `ctr`, `cfb`, `cfb8`, `cfb1`, `ofb`, `gcm` or `poly1305`.
    mode: String,
    key: BString,
    iv: BString,
    /// Whether `ecb` and `cbc` pad as in PKCS #7.
    is_padded: bool,
    /// The additional data that `gcm` and `poly1305` authenticate.
    aad: BString,
}

impl FromLua for CipherParameters {
    fn from_lua(value: Value, lua: &Lua) -> mlua::Result<Self> {
        let table = Table::from_lua(value, lua)?;
        let optional = |name| table.get::<Option<BString>>(name).map(Option::unwrap_or_default);
        Ok(Self {
            mode: table.get("mode")?,
            key: table.get("key")?,
            iv: optional("iv")?,
            is_padded: table.get("is_padded")?,
            aad: optional("aad")?,
        })
    }
}

/// Returns the ciphertext. In an authenticated mode, its last 16 bytes are the tag.
pub(super) fn encrypt((parameters, plaintext): (CipherParameters, BString)) -> Result<BString, String> {
    let mut data = Vec::from(plaintext);
    if let Some((key, nonce)) = parameters.authenticated()? {
        key.seal_in_place_append_tag(nonce, Aad::from(&parameters.aad), &mut data).map_err(|_| "encryption failed")?;
        return Ok(data.into());
    }
    if parameters.pads() {
        let padding = BLOCK_BYTES - data.len() % BLOCK_BYTES;
        data.resize(data.len() + padding, padding as u8);
    }
    let key = parameters.block_key()?;
    let key = match &*parameters.mode {
        "ecb" => EncryptingKey::ecb(key),
        "cbc" => EncryptingKey::cbc(key),
        "ctr" => EncryptingKey::ctr(key),
        "cfb" => EncryptingKey::cfb128(key),
        "cfb8" => EncryptingKey::cfb8(key),
        "cfb1" => EncryptingKey::cfb1(key),
        "ofb" => EncryptingKey::ofb(key),
        _ => Err(Unspecified),
    };
    let context = parameters.block_iv()?.map_or(EncryptionContext::None, EncryptionContext::Iv128);
    key.and_then(|key| key.less_safe_encrypt(&mut data, context)).map_err(|_| "data not multiple of block length")?;
    Ok(data.into())
}

/// Reverses [`encrypt`]. A wrong tag, padding or length gives the same error.
pub(super) fn decrypt((parameters, ciphertext): (CipherParameters, BString)) -> Result<BString, String> {
    let mut data = Vec::from(ciphertext);
    let plaintext = if let Some((key, nonce)) = parameters.authenticated()? {
        key.open_in_place(nonce, Aad::from(&parameters.aad), &mut data).ok().map(|plaintext| &*plaintext)
    } else {
        let key = parameters.block_key()?;
        let key = match &*parameters.mode {
            "ecb" => DecryptingKey::ecb(key),
            "cbc" => DecryptingKey::cbc(key),
            "ctr" => DecryptingKey::ctr(key),
            "cfb" => DecryptingKey::cfb128(key),
            "cfb8" => DecryptingKey::cfb8(key),
            "cfb1" => DecryptingKey::cfb1(key),
            "ofb" => DecryptingKey::ofb(key),
            _ => Err(Unspecified),
        };
        let context = parameters.block_iv()?.map_or(DecryptionContext::None, DecryptionContext::Iv128);
        let is_decrypted = key.is_ok_and(|key| key.decrypt(&mut data, context).is_ok());
        is_decrypted.then_some(&data[..]).and_then(|data| if parameters.pads() { unpadded(data) } else { Some(data) })
    };
    plaintext.map(BString::from).ok_or_else(|| "bad decrypt".to_owned())
}

impl CipherParameters {
    fn pads(&self) -> bool {
        self.is_padded && matches!(&*self.mode, "ecb" | "cbc")
    }

    /// Returns the key and the nonce if the mode is an authenticated one.
    fn authenticated(&self) -> Result<Option<(LessSafeKey, Nonce)>, String> {
        let algorithm = match (&*self.mode, self.key.len()) {
            ("gcm", 16) => &aead::AES_128_GCM,
            ("gcm", 24) => &aead::AES_192_GCM,
            ("gcm", _) => &aead::AES_256_GCM,
            ("poly1305", _) => &aead::CHACHA20_POLY1305,
            _ => return Ok(None),
        };
        let key = UnboundKey::new(algorithm, &self.key).map_err(|_| self.invalid_key())?;
        let nonce = Nonce::try_assume_unique_for_key(&self.iv).map_err(|_| self.invalid_iv(aead::NONCE_LEN))?;
        Ok(Some((LessSafeKey::new(key), nonce)))
    }

    fn block_key(&self) -> Result<UnboundCipherKey, String> {
        let algorithm = match self.key.len() {
            16 => &cipher::AES_128,
            24 => &cipher::AES_192,
            32 => &cipher::AES_256,
            _ => return Err(self.invalid_key()),
        };
        UnboundCipherKey::new(algorithm, &self.key).map_err(|_| self.invalid_key())
    }

    fn block_iv(&self) -> Result<Option<FixedLength<BLOCK_BYTES>>, String> {
        if self.mode == "ecb" {
            return Ok(None);
        }
        FixedLength::try_from(&self.iv[..]).map(Some).map_err(|_| self.invalid_iv(BLOCK_BYTES))
    }

    fn invalid_key(&self) -> String {
        format!("incorrect key size of {} bytes for {}", self.key.len(), self.mode)
    }

    fn invalid_iv(&self, expected: usize) -> String {
        format!("incorrect iv size of {} bytes for {}, expect {expected}", self.iv.len(), self.mode)
    }
}

fn unpadded(data: &[u8]) -> Option<&[u8]> {
    let last = *data.last()?;
    let (text, padding) = data.split_at_checked(data.len().checked_sub(last.into())?)?;
    ((1..=BLOCK_BYTES).contains(&padding.len()) && padding.iter().all(|byte| *byte == last)).then_some(text)
}
