//! Declarations of config fields that Kong has deprecated in several plugins.

/// Declares an option that `queue` has replaced, for the plugin with this name.
macro_rules! before_queue {
    ($plugin:literal, retry_count) => {
        before_queue!($plugin, integer("retry_count") = 10, "no longer works", "max_retry_time")
    };
    ($plugin:literal, queue_size) => {
        before_queue!($plugin, integer("queue_size") = 1, "is deprecated", "max_batch_size")
    };
    ($plugin:literal, flush_timeout) => {
        before_queue!($plugin, number("flush_timeout") = 2, "is deprecated", "max_coalescing_delay")
    };
    ($plugin:literal, $kind:ident($old:literal) = $default:literal, $state:literal, $new:literal) => {
        Field::$kind($old).deprecated(
            concat!($plugin, ": config.", $old, " ", $state, ", please use config.queue.", $new, " instead"),
            Literal::Int($default),
        )
    };
}
pub(crate) use before_queue;

/// Declares the deprecated flat names of the record's members, such as `redis_host`, for the plugin with this name.
macro_rules! redis_aliases {
    ($plugin:literal) => {{
        macro_rules! alias {
            ($old:literal, $new:literal, $kind:ident) => {
                tidegate_entity::declare::Shorthand::alias(
                    $old,
                    tidegate_entity::declare::FieldType::$kind,
                    &["redis", $new],
                    concat!($plugin, ": config.", $old, " is deprecated, please use config.redis.", $new, " instead"),
                )
            };
        }
        &[
            alias!("redis_host", "host", String),
            alias!("redis_port", "port", Integer),
            alias!("redis_password", "password", String).checks(&[tidegate_entity::declare::Check::LenMin(0)]),
            alias!("redis_username", "username", String),
            alias!("redis_ssl", "ssl", Boolean),
            alias!("redis_ssl_verify", "ssl_verify", Boolean),
            alias!("redis_server_name", "server_name", String),
            alias!("redis_timeout", "timeout", Integer),
            alias!("redis_database", "database", Integer),
        ]
    }};
}
pub(crate) use redis_aliases;
