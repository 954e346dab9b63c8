//! The error type of commands.

/// The error of a command.
#[derive(Debug)]
pub struct CommandFailure {
    /// Message for stderr; empty if everything was already printed.
    pub(crate) message: String,
    /// Exit status of the process.
    pub(crate) status: u8,
}

impl From<String> for CommandFailure {
    fn from(message: String) -> Self {
        Self { message, status: 1 }
    }
}

impl From<&str> for CommandFailure {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}
