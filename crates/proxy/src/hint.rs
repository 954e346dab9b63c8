//! Tells the compiler what a profile would: which branches requests seldom take.
//!
//! The kernel's code runs between any two steps of a request, and evicts ours from the processor's caches and branch
//! predictors. So the usual path is fastest as straight code without calls. Its functions are `#[inline(always)]` where a
//! guided build inlines them, and rare branches are moved aside by `#[cold]`, `cold_path` or `rarely`.

/// Returns a condition that is seldom true.
#[inline(always)]
pub(crate) fn rarely(condition: bool) -> bool {
    if condition {
        std::hint::cold_path();
    }
    condition
}
