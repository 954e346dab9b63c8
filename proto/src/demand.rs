//! Logarithmic encoding of a request rate in two bytes.
//!
//! Covers 2^-10 to 2^22 requests per second with a relative precision of 0.034 %, enough for the forecasts that use it.
//!
//! A 16-bit float would have a relative precision of only 0.1 %, and an unused sign bit.

/// Number of codes per doubling of the rate.
const CODES_PER_DOUBLING: f64 = 2_048.0;
/// Binary logarithm of the lowest rate above 0, in requests per second.
const LOG2_MIN: f64 = -10.0;

/// Encodes a rate in requests per second. Rates below 2^-10 become 0, rates above 2^22 the greatest code.
pub fn encode(per_s: f64) -> u16 {
    if per_s.is_nan() || per_s <= 0.0 {
        return 0;
    }
    let step = ((per_s.log2() - LOG2_MIN) * CODES_PER_DOUBLING).round() + 1.0;
    // The cast saturates at `u16::MAX`.
    if step < 1.0 { 0 } else { step as u16 }
}

/// Decodes a rate in requests per second.
pub fn decode(code: u16) -> f64 {
    if code == 0 { 0.0 } else { ((f64::from(code) - 1.0) / CODES_PER_DOUBLING + LOG2_MIN).exp2() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_never_change() {
        for (rate, code) in [(0.0, 0), (2f64.powi(-10), 1), (1.0, 20_481), (2.0, 22_529), (600.0, 39_382)] {
            assert_eq!(encode(rate), code, "{rate}");
        }
        for rate in [-1.0, f64::NAN, f64::NEG_INFINITY, 0.000_9] {
            assert_eq!(encode(rate), 0, "{rate}");
        }
        assert_eq!((encode(f64::INFINITY), encode(1e12)), (u16::MAX, u16::MAX));
    }

    #[test]
    fn every_code_round_trips() {
        for code in 0..=u16::MAX {
            assert_eq!(encode(decode(code)), code);
        }
    }

    #[test]
    fn rates_round_trip_within_the_precision() {
        let mut rate = 0.001;
        while rate < 4e6 {
            let error = (decode(encode(rate)) / rate - 1.0).abs();
            assert!(error < 0.000_18, "{rate}: off by {error}");
            rate *= 1.003_7;
        }
    }
}
