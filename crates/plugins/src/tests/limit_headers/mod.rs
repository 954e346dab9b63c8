//! The response headers of several limits in one chain.

mod cases;
mod gateway;
mod obedient_client;
mod sliding;
