//! The program `tidegate`. `cli` parses the command line and runs the command.

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(feature = "jemalloc")]
    allocator::return_large_blocks_at_once();
    tidegate::cli::run()
}

#[cfg(feature = "jemalloc")]
mod allocator {
    use tikv_jemalloc_ctl::background_thread;
    use tikv_jemallocator::Jemalloc;

    /// The default of jemalloc's `oversize_threshold`. `.cargo/config.toml` sets a lower one.
    const LARGE_BLOCK_BYTES: usize = 8 << 20;

    #[global_allocator]
    static ALLOCATOR: Jemalloc = Jemalloc;

    /// Lets the memory of a long body return to the system when it is freed. The memory budget measures what is resident,
    /// so the copies that a burst has freed within the last second would take the room of further bodies.
    ///
    /// jemalloc keeps large blocks in an arena of their own, which behaves so only if no background thread runs when the
    /// first of them is allocated. Other arenas need those threads.
    pub(crate) fn return_large_blocks_at_once() {
        // Fails on systems without background threads, where nothing has to be done.
        if let Ok(was_enabled) = background_thread::update(false) {
            drop(std::hint::black_box(Vec::<u8>::with_capacity(LARGE_BLOCK_BYTES)));
            let _ = background_thread::write(was_enabled);
        }
    }
}
