//! Settings of the memory that Lua code shares between workers: `kong.cache` and `ngx.shared`.

use std::collections::BTreeMap;

use tidegate_base::memory::MemoryShare;
use tidegate_lua::node::LuaSharedOptions;

use crate::settings::reader::{SettingsReader, memory};

/// Minimum size of a dict in bytes, as in nginx.
const DICT_BYTES_MIN: usize = 8 << 10;

pub(super) fn read(reader: &mut SettingsReader) -> LuaSharedOptions {
    let mut options = LuaSharedOptions::default();
    let allowed = "a name that is declared once and a size of at least 8k, as in: sessions 10m";
    options.dicts = reader.parsed("nginx_http_lua_shared_dict", allowed, dicts).unwrap_or_default();
    let default_bytes = options.cache_bytes.min(MemoryShare::LuaCache.bytes());
    let chosen_bytes = reader.parsed("mem_cache_size", "bytes, as in 128m", memory);
    options.cache_bytes = chosen_bytes.unwrap_or(default_bytes);
    options.cache_share = chosen_bytes.is_none().then_some(MemoryShare::LuaCache);
    options.ttl = reader.seconds("db_cache_ttl").unwrap_or(options.ttl);
    options.neg_ttl = reader.seconds("db_cache_neg_ttl").unwrap_or(options.ttl);
    options.resurrect_ttl = reader.seconds("db_resurrect_ttl").unwrap_or(options.resurrect_ttl);
    options
}

/// Parses declarations of the form `NAME SIZE`, separated by commas.
fn dicts(text: &str) -> Option<BTreeMap<String, usize>> {
    let mut dicts = BTreeMap::new();
    for declaration in text.split(',') {
        let (name, size) = declaration.trim().split_once(char::is_whitespace)?;
        let size = memory(size.trim()).filter(|size| *size >= DICT_BYTES_MIN)?;
        if dicts.insert(name.to_owned(), size).is_some_and(|earlier| earlier != size) {
            return None;
        }
    }
    Some(dicts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dict_has_a_name_and_a_size() {
        assert_eq!(dicts("a 1m, b\t 8k"), Some([("a".to_owned(), 1 << 20), ("b".to_owned(), 8 << 10)].into()));
        assert_eq!(["a", "1m", "a 1", "a 1m b 1m", "a 1m, a 2m", "a 1m,"].map(dicts), [const { None }; 6]);
    }
}
