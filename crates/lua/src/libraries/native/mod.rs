//! The module `tidegate.native`: the primitives on which the libraries in Lua are built.
//!
//! The functions take and return strings and plain tables, and keep no state. So everything that Lua code holds counts
//! against its memory limit. A failure gives nil and a message.

mod certificate;
mod cipher;
mod compression;
mod files;
mod hash;
mod key;
mod public_key_operations;
mod rsa_sha1;
mod url_parts;

use std::net::IpAddr;
use std::sync::LazyLock;

use aws_lc_rs::{constant_time, rand};
use mlua::{BString, FromLuaMulti, IntoLua, Lua, Table, Value};

/// Maximum number of random bytes per call. No key or token needs more.
const RANDOM_BYTES_MAX: usize = 1 << 20;

/// Random bytes that all workers of the process share: the secret of sessions that were given none.
static PROCESS_SECRET: LazyLock<Result<BString, String>> = LazyLock::new(|| random(32));

pub(super) fn open(lua: &Lua) -> mlua::Result<Value> {
    let module = lua.create_table()?;
    add(lua, &module, "random", random)?;
    add(lua, &module, "process_secret", |()| PROCESS_SECRET.clone())?;
    add(lua, &module, "equal", equal)?;
    add(lua, &module, "ip_bytes", ip_bytes)?;
    add(lua, &module, "parse_url", url_parts::parse)?;
    add(lua, &module, "change_url", url_parts::change)?;
    add(lua, &module, "digest", hash::digest)?;
    add(lua, &module, "hmac", hash::hmac)?;
    add(lua, &module, "pbkdf2", hash::pbkdf2)?;
    add(lua, &module, "encrypt", cipher::encrypt)?;
    add(lua, &module, "decrypt", cipher::decrypt)?;
    add(lua, &module, "read_key", key::read)?;
    add(lua, &module, "generate_key", key::generate)?;
    add(lua, &module, "public_der", |key: key::Key| key.public_der().map(BString::from))?;
    add(lua, &module, "private_der", |key: key::Key| key.private_der().map(BString::from))?;
    add(lua, &module, "sign", public_key_operations::sign)?;
    add(lua, &module, "verify", public_key_operations::verify)?;
    add(lua, &module, "rsa_encrypt", public_key_operations::encrypt)?;
    add(lua, &module, "rsa_decrypt", public_key_operations::decrypt)?;
    add(lua, &module, "read_certificates", certificate::read)?;
    add(lua, &module, "verify_certificate", certificate::verify)?;
    add(lua, &module, "deflate", compression::deflate)?;
    add(lua, &module, "inflate", compression::inflate)?;
    add(lua, &module, "file_attributes", files::attributes)?;
    add(lua, &module, "folder_entries", files::entries)?;
    add(lua, &module, "current_folder", files::current)?;
    add(lua, &module, "create_folder", files::create)?;
    add(lua, &module, "remove_folder", files::remove)?;
    Ok(Value::Table(module))
}

/// Adds a function whose error reaches Lua as the two results nil and message.
fn add<Arguments: FromLuaMulti + 'static, Output: IntoLua + 'static>(
    lua: &Lua,
    module: &Table,
    name: &str,
    function: fn(Arguments) -> Result<Output, String>,
) -> mlua::Result<()> {
    module.set(name, lua.create_function(move |_, arguments| Ok(function(arguments)))?)
}

fn random(count: usize) -> Result<BString, String> {
    if count > RANDOM_BYTES_MAX {
        return Err(format!("cannot return {count} random bytes: the maximum is {RANDOM_BYTES_MAX}"));
    }
    let mut bytes = vec![0; count];
    rand::fill(&mut bytes).map_err(|_| "the system gave no random bytes")?;
    Ok(bytes.into())
}

/// Compares two strings in a time that does not depend on their content.
fn equal((left, right): (BString, BString)) -> Result<bool, String> {
    Ok(constant_time::verify_slices_are_equal(&left, &right).is_ok())
}

/// Returns the 4 or 16 bytes of an IP address.
fn ip_bytes(text: BString) -> Result<BString, String> {
    match text.to_string().parse() {
        Ok(IpAddr::V4(address)) => Ok(address.octets().to_vec().into()),
        Ok(IpAddr::V6(address)) => Ok(address.octets().to_vec().into()),
        Err(_) => Err(format!("invalid ip address: {text}")),
    }
}
