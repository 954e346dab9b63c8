//! What a plugin reads of an exchange, and the changes that it leaves.

pub mod body_demand;
pub mod body_members;
pub mod client_certificate;
pub mod details;
pub mod extensions;
pub mod external_consumers;
pub mod external_user;
pub mod model_calls;
pub mod payload_demand;
pub mod request_edits;
pub mod response_control;
pub mod settlement;
pub mod summary;
pub mod validation_note;
pub mod variables;
