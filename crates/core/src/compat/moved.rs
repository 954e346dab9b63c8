//! The released names of modules that are now in other crates. These lists are closed.

pub mod counter {
    pub use tidegate_counters::counter::{
        AdmissionMode, AnyLimit, AnyPeriod, AnyReading, AnyWindow, ChangeMarks, Charge, Consistency, CounterHandle,
        CounterName, CounterOptions, CounterReading, CounterStats, Counters, DrainStatus, Limit, LimitHit, PeerUsage,
        Period, ScanCursor, ShadowRefusals, ShadowedSubject, Verdict, Window, WindowCounts,
    };

    pub mod attempt {
        pub use tidegate_counters::counter::attempt::{CountHold, HitAttempt, ReportWait, Ruling};
    }
    pub mod budget {
        pub use tidegate_counters::counter::budget::{Budget, BudgetBalance, BudgetClaim, BudgetShortage, Reservation};
    }
    pub mod in_progress {
        pub use tidegate_counters::counter::in_progress::{
            InProgress, PeerPlaces, Place, PlaceLimit, PlaceOutcome, PlaceReport, PlaceStats, QueuedPlace,
        };
    }
    pub mod quota {
        pub use tidegate_counters::counter::quota::{
            QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait,
        };
    }
    pub mod strict {
        pub use tidegate_counters::counter::strict::{
            ConfiguredLimit, CounterFamily, CreditRights, Donation, InheritedShare, LostWindows, Lowering, Lowerings,
            RecordedFamilies, ReservationWait, RightProspect, RightWait, STRICT_LIMIT_MAX, SavedRights, SavedWindow,
            ShareSchedule, StrictCounters, StrictReading, StrictStats, StrictSubject, WindowRights, is_long,
        };

        pub mod share {
            pub use tidegate_counters::counter::strict::share::{SHARE_PLACES, SHARE_PLACES_LOG2, Share};
        }
    }
    pub mod usage {
        pub use tidegate_counters::counter::usage::{Meter, NodeUsage, UsageQuery};

        pub mod credits {
            pub use tidegate_counters::counter::usage::credits::{
                CREDITS_MAX, Credit, CreditRecord, Credits, WindowCredit,
            };
        }
        pub mod thresholds {
            pub use tidegate_counters::counter::usage::thresholds::{
                CHECK_MS, Crossing, Outbox, OutboxPoll, Threshold,
            };
        }
    }
}
pub mod lock {
    pub use tidegate_base::lock::Lock;
}
pub mod clock {
    pub use tidegate_base::clock::{add_suspension, aging_now, now, suspended_ms, unix_ms, unix_s, until_next};
}
pub mod durable_file {
    pub use tidegate_base::durable_file::{replace, replace_with};
}
pub mod hex {
    pub use tidegate_base::hex::hex;
}
pub mod order {
    pub use tidegate_base::order::Order;
}
pub mod pace {
    pub use tidegate_base::pace::{
        clone_all, drop_all, run_async_in_background, run_in_background, thread_cpu_time, yield_if_due, yield_point,
        yielding_reader, yielding_writer,
    };
}
pub mod problems {
    pub use tidegate_base::problems::ProblemBoard;
}
pub mod supervisor {
    pub use tidegate_base::supervisor::{Supervisor, retry_pauses};
}
pub mod version {
    pub use tidegate_base::version::{KONG_VERSION, VERSION, split_build};
}
