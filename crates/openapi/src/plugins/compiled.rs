//! Compiles each document once, although its write checks it, and each instance with it is built.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use tidegate_base::lock::Lock;
use tidegate_base::memory::compilation;
use tokio::runtime::Handle;

/// Time for which the result of a check waits for its build, if no `CompilationRoom` keeps it. No build follows if the
/// write fails, or disables the plugin.
const BUILD_WAIT: Duration = Duration::from_secs(10);

/// Number of copies of a document's text that a node has while it compiles the document: the request, its parsed body,
/// the configs before and after the validation, and freed copies whose memory the allocator has not returned yet.
pub(super) const TEXT_COPIES: usize = 6;

/// The SHA-256 of all that the compilation reads.
type SourceDigest = Vec<u8>;

pub(super) struct CompiledCache<T>(Mutex<CacheEntries<T>>);

struct CacheEntries<T> {
    /// What some instance uses.
    living: Vec<(SourceDigest, Weak<T>)>,
    /// The result of the latest check outside a `CompilationRoom`, until its instance is built.
    awaiting_build: Option<Arc<T>>,
}

/// Why a result is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CompilePurpose {
    Check,
    Build,
}

impl<T: Send + Sync + 'static> CompiledCache<T> {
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

        let compiled = match self.known(&digest) {
            Some(known) => known,
            // The compilation that this one has waited for may have had the same sources.
            None => compilation::exclusively(|| match self.known(&digest) {
                Some(known) => Ok(known),
                None => self.add(digest, compile),
            })?,
        };

        if purpose == CompilePurpose::Build {
            self.0.locked().awaiting_build.take_if(|it| Arc::ptr_eq(it, &compiled));
        } else if !compilation::keep(compiled.clone()) && Arc::strong_count(&compiled) == 1 {
            self.0.locked().awaiting_build = Some(Arc::clone(&compiled));
            self.forget_later(Arc::downgrade(&compiled));
        }
        Ok(compiled)
    }

    fn known(&self, digest: &SourceDigest) -> Option<Arc<T>> {
        self.0.locked().living.iter().filter(|(other, _)| other == digest).find_map(|(_, it)| it.upgrade())
    }

    fn add<E>(&self, digest: SourceDigest, compile: impl FnOnce() -> Result<T, E>) -> Result<Arc<T>, E> {
        let unbuilt = self.0.locked().awaiting_build.take();
        drop(unbuilt);
        let compiled = Arc::new(compile()?);

        let mut entries = self.0.locked();
        entries.living.retain(|(_, other)| other.strong_count() > 0);
        entries.living.push((digest, Arc::downgrade(&compiled)));
        Ok(compiled)
    }

    /// Without a runtime this is a command, which ends soon.
    fn forget_later(&'static self, compiled: Weak<T>) {
        let Ok(runtime) = Handle::try_current() else { return };
        runtime.spawn(async move {
            tokio::time::sleep(BUILD_WAIT).await;
            // Freeing a large document takes long.
            let forget = move || self.0.locked().awaiting_build.take_if(|it| Arc::as_ptr(it) == compiled.as_ptr());
            tokio::task::spawn_blocking(move || drop(forget()));
        });
    }
}
