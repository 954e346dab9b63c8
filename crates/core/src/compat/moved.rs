//! The released names of modules that are now in other crates. These lists are closed.

pub mod counter {
    pub use tidegate_limits::counter::{
        AdmissionMode, AnyLimit, AnyPeriod, AnyReading, AnyWindow, ChangeMarks, Charge, Consistency, CounterHandle,
        CounterName, CounterOptions, CounterReading, CounterStats, Counters, DrainStatus, Limit, LimitHit, PeerUsage,
        Period, ScanCursor, ShadowRefusals, ShadowedSubject, Verdict, Window, WindowCounts,
    };

    pub mod attempt {
        pub use tidegate_limits::counter::attempt::{CountHold, HitAttempt, ReportWait, Ruling};
    }
    pub mod budget {
        pub use tidegate_limits::counter::budget::{Budget, BudgetBalance, BudgetClaim, BudgetShortage, Reservation};
    }
    pub mod in_progress {
        pub use tidegate_limits::counter::in_progress::{
            InProgress, PeerPlaces, Place, PlaceLimit, PlaceOutcome, PlaceReport, PlaceStats, QueuedPlace,
        };
    }
    pub mod quota {
        pub use tidegate_limits::counter::quota::{
            QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait,
        };
    }
    pub mod strict {
        pub use tidegate_limits::counter::strict::{
            ConfiguredLimit, CounterFamily, CreditRights, Donation, InheritedShare, LostWindows, Lowering, Lowerings,
            RecordedFamilies, ReservationWait, RightProspect, RightWait, STRICT_LIMIT_MAX, SavedRights, SavedWindow,
            ShareSchedule, StrictCounters, StrictReading, StrictStats, StrictSubject, WindowRights, is_long,
        };

        pub mod share {
            pub use tidegate_limits::counter::strict::share::{SHARE_PLACES, SHARE_PLACES_LOG2, Share};
        }
    }
    pub mod usage {
        pub use tidegate_limits::counter::usage::{Meter, NodeUsage, UsageQuery};

        pub mod credits {
            pub use tidegate_limits::counter::usage::credits::{
                CREDITS_MAX, Credit, CreditRecord, Credits, WindowCredit,
            };
        }
        pub mod thresholds {
            pub use tidegate_limits::counter::usage::thresholds::{CHECK_MS, Crossing, Outbox, OutboxPoll, Threshold};
        }
    }
}
pub mod lock {
    pub use tidegate_limits::lock::Lock;
}
