//! What the validation of a request or of its key has found, for operators who watch requests.

/// In `Exchange::extensions`: why a request is invalid. The text has nothing of the request.
#[non_exhaustive]
pub enum ValidationNote {
    /// The plugin has refused the request, perhaps without these details.
    Refused(String),
    /// The plugin only notifies.
    Passed(String),
}
