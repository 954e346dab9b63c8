//! Which outcomes of a try lead to another one: nginx's directive `proxy_next_upstream` and its relatives.

use std::time::Duration;

/// The rules of a node, by the protocol of the service.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NextUpstreamOptions {
    pub http: NextUpstream,
    pub grpc: NextUpstream,
    pub streams: NextUpstream,
}

/// The rules for one protocol. The default is nginx's `error timeout`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextUpstream {
    /// The outcomes after which another try follows.
    pub(crate) after: Vec<TryOutcome>,
    /// Whether a POST, PATCH or LOCK may be sent twice.
    pub(crate) repeats_any_method: bool,
    /// Maximum number of tries, including the first. The service's `retries` apply too.
    pub tries_max: Option<u32>,
    /// Time since the start of the first try after which no other one begins.
    pub time_max: Option<Duration>,
}

/// How a try has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TryOutcome {
    /// The connection could not be opened, or ended before the response began.
    Error,
    Timeout,
    /// The head of the response is malformed or incomplete.
    InvalidHead,
    Status(u16),
}

impl Default for NextUpstream {
    fn default() -> Self {
        Self { after: vec![TryOutcome::Error, TryOutcome::Timeout], ..Self::OFF }
    }
}

impl NextUpstream {
    /// No try follows the first.
    pub const OFF: Self = Self { after: Vec::new(), repeats_any_method: false, tries_max: None, time_max: None };

    /// Parses the arguments of the directive; `None` if one is unknown. As in nginx, `off` overrides all others.
    pub fn parse<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let mut rules = Self::OFF;
        let mut is_off = false;
        for argument in arguments {
            match argument {
                "error" => rules.after.push(TryOutcome::Error),
                "timeout" => rules.after.push(TryOutcome::Timeout),
                "invalid_header" => rules.after.push(TryOutcome::InvalidHead),
                "http_403" | "http_404" | "http_429" | "http_500" | "http_502" | "http_503" | "http_504" => {
                    rules.after.push(TryOutcome::Status(argument.strip_prefix("http_")?.parse().ok()?));
                }
                "non_idempotent" => rules.repeats_any_method = true,
                "off" => is_off = true,
                // nginx accepts this argument of its cache here, without an effect.
                "updating" => {}
                _ => return None,
            }
        }
        Some(if is_off { Self::OFF } else { rules })
    }
}
