//! Data that plugins pass from one phase of an exchange to a later one.

use std::any::Any;
use std::rc::Rc;

use crate::http1::spelling::GivenSpelling;
use crate::plugin::exchange::settlement::Settlement;
use crate::plugin::limit_headers::state::LimitHeaders;

/// Values of any types, found by their type. Each plugin defines types of its own. An exchange has few values, so a
/// linear search is sufficient. Nothing is allocated before the first insert.
#[derive(Default)]
pub struct Extensions {
    values: Vec<Box<dyn Any>>,
    /// Not among the values, because the proxy asks for it several times in each exchange.
    pub settlement: Option<Rc<dyn Settlement>>,
    /// The spelling of header names in a `PluginResponse` or a `Diversion`, whose lists have only lower case. Not among
    /// the values, so that its memory is reused.
    pub spelling: GivenSpelling,
    /// What the limits have reported for the response headers. Not among the values, so that a limit allocates nothing.
    pub limits: LimitHeaders,
}

impl Extensions {
    /// Inserts a value and replaces an earlier value of the same type.
    pub fn insert<T: 'static>(&mut self, value: T) {
        if !self.values.is_empty() {
            self.values.retain(|other| !other.is::<T>());
        }
        self.values.push(Box::new(value));
    }

    /// Inserts a value beside those of the same type. For the state of one instance of a plugin that can have labels.
    pub fn push<T: 'static>(&mut self, value: T) {
        self.values.push(Box::new(value));
    }

    /// Removes and returns the value that one instance has left with `push`.
    pub fn remove_where<T: 'static>(&mut self, is_own: impl Fn(&T) -> bool) -> Option<T> {
        let at = self.values.iter().position(|value| value.downcast_ref().is_some_and(&is_own))?;
        self.values.swap_remove(at).downcast().ok().map(|value| *value)
    }

    /// Removes and returns the value of this type.
    #[inline(always)]
    pub fn remove<T: 'static>(&mut self) -> Option<T> {
        if self.values.is_empty() { None } else { self.search_and_remove() }
    }

    #[inline(never)]
    fn search_and_remove<T: 'static>(&mut self) -> Option<T> {
        let at = self.values.iter().position(|value| value.is::<T>())?;
        self.values.swap_remove(at).downcast().ok().map(|value| *value)
    }

    #[inline]
    pub fn clear(&mut self) {
        self.values.clear();
        self.settlement = None;
        self.spelling.clear();
        self.limits.clear();
    }

    pub fn find<T: 'static>(&self) -> Option<&T> {
        self.values.iter().find_map(|value| value.downcast_ref())
    }

    pub fn find_mut<T: 'static>(&mut self) -> Option<&mut T> {
        self.values.iter_mut().find_map(|value| value.downcast_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insert_replaces_the_value_of_the_same_type() {
        let mut extensions = Extensions::default();
        extensions.insert(1_u8);
        extensions.insert("two");
        extensions.insert(3_u8);
        if let Some(text) = extensions.find_mut::<&str>() {
            *text = "four";
        }
        assert_eq!(
            (extensions.find::<u8>(), extensions.find::<&str>(), extensions.find::<u16>()),
            (Some(&3), Some(&"four"), None)
        );
        assert_eq!((extensions.remove::<u8>(), extensions.remove::<u8>()), (Some(3), None));
    }
}
