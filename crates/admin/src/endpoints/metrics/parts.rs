//! The body of `GET /metrics`, written and compressed part by part.

use std::io::{self, Write};
use std::{mem, vec};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use tidegate_base::pace;
use tidegate_core::plugin::tools::exchange_metrics::families::MetricFamily;

use crate::endpoints::metrics::page::MetricsPage;

/// Length in bytes from which on text is compressed, and a part is sent.
const PART_LEN: usize = 64 * 1024;

/// The rest of a body.
pub(super) struct BodyParts {
    /// The text that is in no part yet.
    page: MetricsPage,
    /// The metric whose samples are being added.
    current: Option<MetricFamily>,
    families: vec::IntoIter<MetricFamily>,
    gzip: Option<GzEncoder<Vec<u8>>>,
}

impl BodyParts {
    /// Returns the body that begins with `page`, and continues with `families`.
    pub(super) fn new(page: MetricsPage, families: Vec<MetricFamily>, is_compressed: bool) -> Self {
        // The lines are so much alike that the fastest level removes most of their bytes.
        let gzip = is_compressed.then(|| GzEncoder::new(Vec::new(), Compression::fast()));
        Self { page, current: None, families: families.into_iter(), gzip }
    }

    /// Returns the next part, and the rest of the body unless the part is the last.
    pub(super) fn split_first(mut self) -> io::Result<(Bytes, Option<Self>)> {
        loop {
            let has_more = self.fill_page();
            let part = match &mut self.gzip {
                None => mem::take(&mut self.page.text).into_bytes(),
                Some(gzip) => {
                    gzip.write_all(self.page.text.as_bytes())?;
                    self.page.text.clear();
                    if !has_more {
                        gzip.try_finish()?;
                    } else if gzip.get_ref().len() < PART_LEN {
                        continue;
                    }
                    mem::take(gzip.get_mut())
                }
            };
            return Ok((part.into(), has_more.then_some(self)));
        }
    }

    /// Adds lines until the page has the length of a part. Returns `false` if it has ended the page instead.
    fn fill_page(&mut self) -> bool {
        loop {
            pace::yield_point();
            if let Some(sample) = self.current.as_mut().and_then(|family| family.samples.next()) {
                self.page.exchange_sample(&sample);
                if self.page.text.len() >= PART_LEN {
                    return true;
                }
            } else if let Some(family) = self.families.next() {
                self.page.family(family.name, family.metric_type, family.help);
                self.current = Some(family);
            } else {
                self.page.finish();
                return false;
            }
        }
    }
}
