//! Items of earlier releases that the program no longer uses.

use crate::syntax::bounded_tree::TreeReader;

#[doc(hidden)]
impl TreeReader {
    /// Returns the names that occur more than once in the root object.
    pub fn into_repeated(self) -> Vec<String> {
        self.repeated.into_inner()
    }
}
