//! Allocates memory for counters in blocks of 2 MB, for which the operating system is asked to use huge pages.
//!
//! A hit on a counter that is not in the CPU cache waits for main memory. With 4 KB pages it waits for the page table
//! as well, and the page table entries of a million counters take a quarter of the cache. With huge pages the median
//! decision over a million counters takes two thirds of the time (measured). Where the system has none, ordinary pages
//! are used.

use memmap2::Advice;
use memmap2::MmapMut;
use zerocopy::FromBytes;

use crate::counter::atomic::Counter;

const HUGE_PAGE_LEN: usize = 2 << 20;

/// Number of counters in a block.
pub(crate) const BLOCK_LEN: usize = HUGE_PAGE_LEN / size_of::<Counter>();

/// Allocates a block of free counters; `None` if there is no memory. The block is never deallocated: the process has
/// one counter table for as long as it runs, and a `'static` reference needs no `unsafe`.
pub(crate) fn allocate_block() -> Option<&'static [Counter]> {
    // A huge page must be aligned to its size, but older kernels do not align mappings to it. A mapping of twice the
    // size always contains one aligned huge page.
    let map = MmapMut::map_anon(2 * HUGE_PAGE_LEN).ok()?;
    // Fails on systems without huge pages; ordinary pages are used then.
    let _ = map.advise(Advice::HugePage);
    let bytes: &'static mut MmapMut = Box::leak(Box::new(map));
    let offset = bytes.as_ptr().align_offset(HUGE_PAGE_LEN);
    let page = bytes.get_mut(offset..offset + HUGE_PAGE_LEN)?;
    <[Counter]>::mut_from_bytes(page).ok().map(|counters| &*counters)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_one_huge_page_of_free_counters() {
        let counters = allocate_block().unwrap();
        assert_eq!((counters.len(), counters.as_ptr().addr() % HUGE_PAGE_LEN), (BLOCK_LEN, 0));
        assert!(counters.iter().all(|counter| counter.key() == 0));
    }
}
