//! What plugins do with the named members of bodies and queries.
//!
//! A plugin that translates a body to another format accepts several spellings of a name, and can write several. It
//! must not let a client choose one that the edits of other plugins miss.

use std::rc::Rc;

/// What one instance does with members.
#[derive(Default)]
#[non_exhaustive]
pub enum MemberUse {
    #[default]
    None,
    /// Converts between JSON and another format. Finds `MemberEdits` in `Exchange::extensions` in `access` and
    /// `header_filter`. Its `access` runs after that of the plugins that judge or restrict the request.
    Translates,
    RestrictsRequest(RestrictedNames),
    EditsResponse(DocumentEditor),
    /// Runs code that may judge or edit any member of the request, or of the response.
    Code {
        request: bool,
        response: bool,
    },
}

/// The members of a request that are removed, renamed or replaced.
#[derive(Clone, Default)]
pub struct RestrictedNames {
    pub body: Vec<String>,
    pub query: Vec<String>,
}

/// Returns the edited form of one valid JSON document; `None` if it has no members.
pub type DocumentEditor = Rc<dyn Fn(&[u8]) -> Option<Vec<u8>>>;

/// What the instances of one exchange do with members. Of the request, only what has been done so far.
#[derive(Clone, Default)]
pub struct MemberEdits {
    pub restricted: RestrictedNames,
    /// In the order in which they apply.
    pub editors: Vec<DocumentEditor>,
    pub has_response_code: bool,
}

/// In `Exchange::extensions`: code has read the body or the query of the request, or has removed a member by its name.
/// Also a plugin whose restrictions are not a list of names.
pub struct MembersRead;

/// In `Exchange::extensions`: a translating plugin applies `MemberEdits::editors` to each document of the response, so
/// the body filters of their plugins get only the trailers.
pub struct EditorsApplied;

impl MemberEdits {
    /// Whether a plugin may edit the body of the response.
    pub fn changes_response(&self) -> bool {
        self.has_response_code || !self.editors.is_empty()
    }

    /// `has_run`: whether the `access` of the instance has run.
    pub(crate) fn add(&mut self, used: MemberUse, has_run: bool) {
        match used {
            MemberUse::RestrictsRequest(names) if has_run => {
                self.restricted.body.extend(names.body);
                self.restricted.query.extend(names.query);
            }
            MemberUse::EditsResponse(editor) => self.editors.push(editor),
            MemberUse::Code { response, .. } => self.has_response_code |= response,
            MemberUse::None | MemberUse::Translates | MemberUse::RestrictsRequest(_) => {}
        }
    }
}
