//! Median and range of repeated measurements.

/// Median, minimum and maximum of a measured value. All are 0 if there was no measurement.
#[derive(Clone, Copy, Default)]
pub struct ValueSummary {
    pub median: f64,
    pub minimum: f64,
    pub maximum: f64,
}

impl ValueSummary {
    pub fn of(values: impl IntoIterator<Item = f64>) -> Self {
        let mut values = Vec::from_iter(values);
        values.sort_by(f64::total_cmp);
        let (Some(minimum), Some(maximum)) = (values.first(), values.last()) else { return Self::default() };
        Self { median: values[values.len() / 2], minimum: *minimum, maximum: *maximum }
    }

    /// Returns a text such as `1.16 (1.13 to 1.24)`.
    pub fn text(self) -> String {
        format!("{:.2} ({:.2} to {:.2})", self.median, self.minimum, self.maximum)
    }
}
