//! Compiles each document once, although its write checks it, and each instance with it is built.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use tidegate_base::lock::Lock;
use tokio::runtime::Handle;

/// Time for which the result of a check waits for its build. None follows if the write fails, or disables the plugin.
const BUILD_WAIT: Duration = Duration::from_secs(10);

/// The SHA-256 of all that the compilation reads.
type SourceDigest = Vec<u8>;

pub(super) struct CompiledCache<T>(Mutex<CacheEntries<T>>);

struct CacheEntries<T> {
    /// What some instance uses.
    living: Vec<(SourceDigest, Weak<T>)>,
    /// The result of the latest check, until its instance is built.
    awaiting_build: Option<Arc<T>>,
}

/// Why a result is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CompilePurpose {
    Check,
    Build,
}

impl<T: Send + Sync> CompiledCache<T> {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(CacheEntries { living: Vec::new(), awaiting_build: None }))
    }

    /// `sources`: all that `compile` reads.
    pub(super) fn get<E>(
        &'static self,
        sources: &[&str],
        purpose: CompilePurpose,
        compile: impl FnOnce() -> Result<T, E>,
    ) -> Result<Arc<T>, E> {
        let mut context = Context::new(&SHA256);
        for source in sources {
            context.update(&source.len().to_le_bytes());
            context.update(source.as_bytes());
        }
        let digest = context.finish().as_ref().to_vec();

        // Under the lock, so that the memory for compiling is needed once at a time.
        let mut entries = self.0.locked();
        let known = entries.living.iter().filter(|(other, _)| *other == digest).find_map(|(_, it)| it.upgrade());
        if let Some(known) = known {
            entries.awaiting_build.take_if(|it| purpose == CompilePurpose::Build && Arc::ptr_eq(it, &known));
            return Ok(known);
        }

        entries.awaiting_build = None;
        let compiled = Arc::new(compile()?);
        entries.living.retain(|(_, other)| other.strong_count() > 0);
        entries.living.push((digest, Arc::downgrade(&compiled)));
        if purpose == CompilePurpose::Check {
            entries.awaiting_build = Some(Arc::clone(&compiled));
            self.forget_later(Arc::downgrade(&compiled));
        }
        Ok(compiled)
    }

    /// Without a runtime this is a command, which ends soon.
    fn forget_later(&'static self, compiled: Weak<T>) {
        let Ok(runtime) = Handle::try_current() else { return };
        runtime.spawn(async move {
            tokio::time::sleep(BUILD_WAIT).await;
            // The lock is held during a compilation.
            let forget = move || self.0.locked().awaiting_build.take_if(|it| Arc::as_ptr(it) == compiled.as_ptr());
            tokio::task::spawn_blocking(move || drop(forget()));
        });
    }
}
