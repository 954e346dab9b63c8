//! Configures the compared gateways.
//!
//! All gateways have one worker, keep-alive connections to the backend, and the usual forwarding headers
//! if one line of configuration adds them. Defaults that would cost further CPU time, such as temporary files for
//! bodies or a limit of requests per connection, are disabled.

pub mod certificates;
pub mod peers;
pub mod tidegate;
