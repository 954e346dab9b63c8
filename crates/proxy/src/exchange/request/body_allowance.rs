//! The maximum length of a request's body, which is enforced while the body is received.

use crate::upstream::body_source::ClientFault;

/// Counts the received bytes of one body.
#[derive(Debug, Default)]
pub struct BodyAllowance {
    received: u64,
    bytes_max: u64,
    /// Whether a plugin set `bytes_max`; otherwise it is the setting `client_max_body_size`.
    is_set_by_plugin: bool,
    /// Whether the trailers after the body are dropped.
    pub withholds_trailers: bool,
}

impl BodyAllowance {
    pub fn new(bytes_max: u64) -> Self {
        Self { received: 0, bytes_max, is_set_by_plugin: false, withholds_trailers: false }
    }

    /// Returns the number of bytes received so far.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Counts bytes that have arrived. Fails if the body is now too long.
    pub fn count(&mut self, new_bytes: u64) -> Result<(), ClientFault> {
        self.received += new_bytes;
        match self.received <= self.bytes_max {
            true => Ok(()),
            false if self.is_set_by_plugin => Err(ClientFault::OverPluginLimit),
            false => Err(ClientFault::TooLarge),
        }
    }

    /// Applies the limit of a plugin, if it is lower. Fails if the body already exceeds it.
    pub fn lower(&mut self, bytes_max: u64) -> Result<(), ClientFault> {
        if bytes_max < self.bytes_max {
            self.bytes_max = bytes_max;
            self.is_set_by_plugin = true;
        }
        self.count(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lower_limit_applies_and_names_its_origin() {
        let mut allowance = BodyAllowance::new(10);
        assert_eq!((allowance.count(4), allowance.lower(20), allowance.count(6)), (Ok(()), Ok(()), Ok(())));
        assert_eq!((allowance.received(), allowance.count(1)), (10, Err(ClientFault::TooLarge)));

        let mut allowance = BodyAllowance::new(10);
        assert_eq!((allowance.lower(5), allowance.count(5)), (Ok(()), Ok(())));
        assert_eq!(allowance.count(1), Err(ClientFault::OverPluginLimit));

        let mut allowance = BodyAllowance::new(10);
        assert_eq!((allowance.count(6), allowance.lower(5)), (Ok(()), Err(ClientFault::OverPluginLimit)));
    }
}
