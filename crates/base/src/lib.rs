//! What all parts of a node share: the clock, durable files, supervised tasks, and the board of problems.

pub mod appended_file;
pub mod backoff;
pub mod bounded_writes;
pub mod clock;
pub mod damaged_file;
pub mod durable_file;
pub mod file_problems;
pub mod file_writer;
pub mod hex;
pub mod lock;
pub mod memory;
pub mod node_files;
pub mod order;
pub mod pace;
pub mod problem_codes;
pub mod problems;
pub mod random;
pub mod record;
pub mod sorted_index;
pub mod supervisor;
pub mod turns;
pub mod version;
pub mod volume;
pub mod write_watch;
