//! Items of earlier releases that the program no longer uses.

use std::io::Result;

use crate::{Admin, AdminHandles, AdminOptions, ConsoleOptions};

#[doc(hidden)]
impl Admin {
    /// Like `start_with`, without listeners for the console.
    pub fn start(options: AdminOptions, handles: AdminHandles) -> Result<Self> {
        let access_log = options.admin_access_log.clone();
        Self::start_with(options, ConsoleOptions { listen: Vec::new(), certificates: None, access_log }, handles)
    }
}
