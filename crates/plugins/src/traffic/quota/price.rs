//! Decides the price of a request from what has become of it.

use std::sync::Arc;

use http::HeaderName;
use tidegate_core::plugin::exchange::settlement::SettledEnd;
use tidegate_counters::usage::entry::UsageCounts;
use tidegate_plugin_kit::limiting::units::UnitRules;

/// Maximum length in bytes of the body of a free preflight: a line, such as the list of methods that frameworks send.
const PREFLIGHT_BYTES_MAX: u64 = 80;
/// The statuses that stand for `CANCELLED` and `DEADLINE_EXCEEDED`, which a client can bring about.
const CUT_SHORT: [u16; 2] = [499, 504];

/// All that the price of a request depends on.
#[derive(Default)]
pub(super) struct PriceFacts {
    /// The units of the route.
    pub cost: u64,
    pub is_preflight: bool,
    /// Whether the client does not get the body of the service.
    pub is_body_withheld: bool,
    /// Whether a plugin may still refuse the response.
    pub is_judged_later: bool,
    pub delivery: Delivery,
    /// In the order of their precedence.
    pub options: Vec<PriceOptions>,
    /// Set only if there are `options`.
    pub status: Option<u16>,
    pub call_status: Option<u16>,
    pub end: Option<SettledEnd>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Delivery {
    #[default]
    Unsent,
    /// A plugin calls a function, which has not responded.
    Calling,
    Reached,
    Refused,
}

/// The options of one instance.
pub(super) struct PriceOptions {
    pub rules: Arc<UnitRules>,
    pub is_shadow: bool,
    /// The units in the header of `rules`.
    pub stated: Option<u64>,
}

/// The moments at which a price can be known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PriceStage {
    Sent,
    /// The head of a gRPC response, whose trailers follow.
    CallHead,
    Head,
    End,
}

impl PriceFacts {
    /// Returns the first stage at which `counts` is final.
    #[inline]
    pub(super) fn known_at(&self, for_shadow: bool) -> PriceStage {
        if self.is_preflight {
            PriceStage::End
        } else if self.has_options(for_shadow) {
            PriceStage::Head
        } else if self.is_judged_later {
            PriceStage::CallHead
        } else {
            PriceStage::Sent
        }
    }

    #[inline]
    pub(super) fn has_options(&self, for_shadow: bool) -> bool {
        self.options.iter().any(|options| for_shadow || !options.is_shadow)
    }

    /// Returns what the request counts. A shadow tries its own options before those that act.
    #[inline]
    pub(super) fn counts(&self, for_shadow: bool) -> UsageCounts {
        let nothing = UsageCounts::default();
        if self.delivery == Delivery::Refused {
            return UsageCounts { refused: 1, ..nothing };
        }
        if self.is_preflight && !self.has_data() {
            return nothing;
        }
        let units = if self.options.is_empty() { Some(self.cost) } else { self.units_by_options(for_shadow) };
        match units {
            None => nothing,
            Some(_) if self.delivery == Delivery::Unsent => UsageCounts { requests: 1, ..nothing },
            Some(units) => UsageCounts { requests: 1, units, ..nothing },
        }
    }

    /// Whether an admitted request was not served, or the service has failed. A redirect of a plugin is no failure.
    #[inline]
    pub(super) fn has_failed(&self) -> bool {
        let status = self.status.or(self.end.map(|end| end.status)).unwrap_or_default();
        match self.delivery {
            Delivery::Refused => false,
            Delivery::Unsent => status >= 400,
            Delivery::Calling | Delivery::Reached => status >= 500 || self.call_status.is_some_and(|it| it != 200),
        }
    }

    /// Reads the cost headers with `read`.
    pub(super) fn read_costs(&mut self, read: impl Fn(&HeaderName) -> Option<u64>) {
        for options in &mut self.options {
            options.stated = options.rules.header().and_then(&read).or(options.stated);
        }
    }

    /// Returns the headers to remove from the response: the `cost_header` of each instance that is not a shadow.
    pub(super) fn hidden_headers(&self) -> impl Iterator<Item = &HeaderName> {
        self.options.iter().filter(|options| !options.is_shadow).filter_map(|options| options.rules.header())
    }

    /// `None` if the status does not count.
    fn units_by_options(&self, for_shadow: bool) -> Option<u64> {
        let tried = self.options.iter().filter(|options| for_shadow && options.is_shadow);
        let mut options = tried.chain(self.options.iter().filter(|options| !options.is_shadow));
        let counts = self.counted_status().and_then(|status| options.clone().find_map(|it| it.rules.counts(status)));
        (counts != Some(false)).then(|| options.find_map(|options| options.stated).unwrap_or(self.cost))
    }

    /// A client that has received messages does not make them free by cutting its call short.
    fn counted_status(&self) -> Option<u16> {
        let has_messages = self.end.is_some_and(|end| end.body_bytes > 0);
        let of_call = self.call_status.filter(|status| !(has_messages && CUT_SHORT.contains(status)));
        of_call.filter(|_| self.status == Some(200)).or(self.status)
    }

    /// Whether a preflight got data. The page of an error is none.
    fn has_data(&self) -> bool {
        !self.is_body_withheld && self.end.is_some_and(|end| end.status < 300 && end.body_bytes > PREFLIGHT_BYTES_MAX)
    }
}
