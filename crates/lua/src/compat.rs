//! Items of earlier releases that the program no longer uses.

use std::cell::Ref;

use uuid::Uuid;

use crate::context::LuaContext;

/// A table in which Lua code keeps values during an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContextTable {
    /// `kong.ctx.shared`
    Shared,
    /// `kong.ctx.plugin` of the plugin instance with this id.
    Plugin(Uuid),
    /// `ngx.ctx`
    Nginx,
}

#[doc(hidden)]
impl LuaContext {
    /// Makes the next filter of the response's body keep a copy for the phase `log`.
    pub fn keep_response_body(&self) {
        self.kept_body().borrow_mut().get_or_insert_default();
    }

    /// Whether the response's body has to be kept and no filter does so yet. The caller has to keep it then.
    pub fn begin_response_body(&self) -> bool {
        match &mut *self.kept_body().borrow_mut() {
            Some((_, has_begun)) => !std::mem::replace(has_begun, true),
            None => false,
        }
    }

    /// Keeps a piece of the response's body, unless the body gets longer than `bytes_max`.
    pub fn extend_response_body(&self, piece: &[u8], bytes_max: usize) {
        if let Some((bytes, _)) = &mut *self.kept_body().borrow_mut()
            && bytes.len() + piece.len() <= bytes_max
        {
            bytes.extend_from_slice(piece);
        }
    }

    /// Returns the kept part of the response's body; `None` if it was not to be kept.
    pub fn response_body(&self) -> Option<Ref<'_, [u8]>> {
        Ref::filter_map(self.kept_body().borrow(), |body| Some(&*body.as_ref()?.0)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_filter_keeps_a_body_up_to_its_limit() {
        let context = LuaContext::default();
        assert!(!context.begin_response_body() && context.response_body().is_none());
        context.keep_response_body();
        assert!(context.begin_response_body() && !context.begin_response_body());
        [b"ab", b"cd"].iter().for_each(|piece| context.extend_response_body(*piece, 3));
        assert_eq!(context.response_body().as_deref(), Some(&b"ab"[..]));
    }
}
