//! Fields that `rate-limiting-advanced`, `service-protection` and `ai-rate-limiting-advanced` declare alike.

use tidegate_entity::declare::{Check, Field, Literal};

use crate::limiting::checks::{check_not_negative, check_status, check_sync_rate};

pub const STRATEGY: Field = Field::string("strategy")
    .required()
    .default(Literal::Str("local"))
    .checks(&[Check::OneOf(&["cluster", "local", "redis"])]);

pub const SYNC_RATE: Field = Field::number("sync_rate").checks(&[Check::Custom(check_sync_rate)]);

pub const RETRY_AFTER_JITTER_MAX: Field =
    Field::number("retry_after_jitter_max").default(Literal::Int(0)).checks(&[Check::Custom(check_not_negative)]);

pub const ERROR_CODE: Field = Field::number("error_code")
    .default(Literal::Int(429))
    .checks(&[Check::GreaterThan(0), Check::Custom(check_status)]);
