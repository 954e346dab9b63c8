//! The bound on the text that the series of exchanges add to `GET /metrics`.
//!
//! A series is charged once, when it is first counted, for the longest text that it can ever have. It keeps its room
//! until its route or consumer is removed, so no count ever moves from one series to another.

/// Maximum length in bytes of the text of all charged series. Fly.io drops a page of more than 16 MB.
const TEXT_LEN_MAX: usize = 10_000_000;

/// Maximum length in bytes of a line after its labels: a space, a `u64` and a line break.
pub(super) const VALUE_LEN_MAX: usize = 22;

/// The label that is replaced with `other` in a series that has no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Account {
    Route,
    Consumer,
    Model,
}

/// The room that a series takes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Charge {
    pub account: Account,
    /// In bytes.
    pub len: usize,
}

/// The room that all series have taken.
pub(super) struct TextBudget {
    len_max: usize,
    /// Bytes by account.
    used: [usize; 3],
    /// By account, whether a series was refused since room was last released.
    has_refused: [bool; 3],
}

impl Default for TextBudget {
    fn default() -> Self {
        Self::new(TEXT_LEN_MAX)
    }
}

impl TextBudget {
    pub(super) fn new(len_max: usize) -> Self {
        Self { len_max, used: [0; 3], has_refused: [false; 3] }
    }

    /// Takes the room for a series. Returns whether there was enough.
    pub(super) fn take(&mut self, Charge { account, len }: Charge) -> bool {
        let fits = self.used() + len <= self.len_max && self.used[account as usize] + len <= self.share(account);
        if fits {
            self.used[account as usize] += len;
        } else if !std::mem::replace(&mut self.has_refused[account as usize], true) {
            let label = account.label();
            tracing::warn!(
                "prometheus: /metrics has no room for more series by {label}, so new ones are counted as `other`; \
                 enable fewer metrics in the plugin, or add it to fewer routes"
            );
        }
        fits
    }

    /// Returns the room of a series that was removed.
    pub(super) fn release(&mut self, Charge { account, len }: Charge) {
        self.used[account as usize] -= len;
        self.has_refused = [false; 3];
    }

    pub(super) fn has_refused(&self, account: Account) -> bool {
        self.has_refused[account as usize]
    }

    pub(super) fn used(&self) -> usize {
        self.used.iter().sum()
    }

    /// Returns the most that an account may use. Clients bring new consumers and models, and must leave room for routes.
    fn share(&self, account: Account) -> usize {
        match account {
            Account::Route => self.len_max,
            Account::Consumer => self.len_max / 2,
            Account::Model => self.len_max / 5,
        }
    }
}

impl Account {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Route => "route",
            Self::Consumer => "consumer",
            Self::Model => "model",
        }
    }
}
