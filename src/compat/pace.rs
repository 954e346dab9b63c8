//! The released names in `tidegate::pace`.

pub use tidegate_base::pace::{
    clone_all, drop_all, run_async_in_background, run_in_background, thread_cpu_time, yield_if_due, yield_point,
    yielding_reader, yielding_writer,
};
