//! Writes the counts and forecasts of peers into a counter, under its sequence lock.

use std::sync::atomic::Ordering::{Relaxed, Release};
use std::sync::atomic::fence;

use crate::burst::BurstRole;
use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::packed::{
    PackedRate, TaggedCount, WindowTag, as_settled, hints_in, is_settled_in, noted_in, pack_mode, with_hints, with_role,
};
use crate::counter::view::{AdmissionHints, AdmissionMode, PeerCounts};

impl Counter {
    /// Raises the counts of other processes: `previous` in the window before `window`, and `admitted` in `window`.
    /// Returns whether a count was raised; the forecast is then reset to 0. The caller holds the shard's lock.
    pub(crate) fn raise_others(&self, window: AnyWindow, [previous, admitted]: [u64; 2], now_ms: u64) -> bool {
        let peers = TaggedCount::unpack(self.peers.load(Relaxed));
        let known = peers.in_window(WindowTag::of(window.number)).filter(|_| peers.extra != 0);
        let known_previous = known.map_or(0, |_| PackedRate::unpack(self.next_window.load(Relaxed)).value.into());
        if admitted <= known.unwrap_or(0) && previous <= known_previous {
            return false;
        }
        let rate_per_ms = 0.0;
        let next_rate_per_ms = 0.0;
        let mode = AdmissionMode::Forecast;
        let usage =
            PeerCounts { window, admitted, rate_per_ms, forecast_from_ms: now_ms, next_rate_per_ms, mode, next_cap: 0 };
        let before = self.mode.load(Relaxed);
        let tag = WindowTag::of(window.number);
        let mode = pack_mode(tag, mode, noted_in(before, tag));
        // A count of a peer ends the home of this node, but not its time as a guest.
        let mode = match (is_settled_in(before, tag), hints_in(before, tag).is_guest) {
            _ if window.period.is_brief() => mode,
            (true, _) => as_settled(mode),
            (false, true) => with_role(mode, BurstRole::Guest),
            (false, false) => with_role(mode, BurstRole::Equal),
        };
        let is_published = self.publish_packed(window.period, &usage, mode, now_ms);
        if previous > 0 {
            self.publish_previous(window, previous);
        }
        is_published
    }

    /// Stores the counts that peers reported, and marks the own count as read by the counter sync. Returns `false`, and
    /// changes nothing, if the period differs, the window has not begun, or a later window was published already. The
    /// caller holds the shard's lock.
    pub(crate) fn publish<P: Copy + Into<AnyPeriod>>(
        &self,
        period: AnyPeriod,
        (update, hints): (&PeerCounts<P>, AdmissionHints),
        now_ms: u64,
    ) -> bool {
        let tag = WindowTag::of(update.window.number);
        let own = TaggedCount::unpack(self.own.load(Relaxed)).in_window(tag);
        self.publish_packed(period, update, with_hints(pack_mode(tag, update.mode, own.unwrap_or(0)), hints), now_ms)
    }

    /// Like `publish`, with this node's role, and the own count `noted` that the counter sync has read.
    pub(crate) fn publish_with_role(
        &self,
        period: AnyPeriod,
        update: &PeerCounts<AnyPeriod>,
        (role, noted): (BurstRole, u64),
        now_ms: u64,
    ) -> bool {
        let mode = pack_mode(WindowTag::of(update.window.number), update.mode, noted);
        let mode = if period.is_brief() { mode } else { with_role(mode, role) };
        self.publish_packed(period, update, mode, now_ms)
    }

    /// `mode` is the new value of `Counter::mode`.
    fn publish_packed<P: Copy + Into<AnyPeriod>>(
        &self,
        period: AnyPeriod,
        update: &PeerCounts<P>,
        mode: u64,
        now_ms: u64,
    ) -> bool {
        let old = TaggedCount::unpack(self.peers.load(Relaxed));
        let tag = WindowTag::of(update.window.number);
        let running = Window::at(period, now_ms / 1000);
        // A published window that lies in the future was written before the clock was set back, so it is ignored.
        let is_valid = old.extra != 0 && old.tag.after(WindowTag::of(running.number)) <= 0;
        if update.window.any().period != period
            || update.window.number > running.number
            || (is_valid && tag.after(old.tag) < 0)
        {
            return false;
        }
        let before = if is_valid { old.in_window(tag).unwrap_or(0) } else { 0 };
        let value = match (period.is_sliding(), is_valid) {
            (false, _) => update.next_cap,
            (true, true) if old.tag == tag => PackedRate::unpack(self.next_window.load(Relaxed)).value.into(),
            (true, true) => old.in_window(tag.previous()).unwrap_or(0),
            (true, false) => 0,
        };
        self.write_published(old, TaggedCount { tag, extra: 0, count: update.admitted.max(before) }, || {
            self.mode.store(mode, Relaxed);
            let forecast = PackedRate { per_ms: update.rate_per_ms, value: update.forecast_from_ms as u32 };
            self.forecast.store(forecast.pack(), Relaxed);
            let value = u32::try_from(value).unwrap_or(u32::MAX);
            self.next_window.store(PackedRate { per_ms: update.next_rate_per_ms, value }.pack(), Relaxed);
        });
        true
    }

    /// Raises the count of peers in the window before `window`, if `window` was published last. The caller holds the
    /// shard's lock, and has checked that the period is sliding.
    pub(crate) fn publish_previous(&self, window: AnyWindow, count: u64) {
        let peers = TaggedCount::unpack(self.peers.load(Relaxed));
        if peers.extra != 0 && peers.tag == WindowTag::of(window.number) {
            let old = PackedRate::unpack(self.next_window.load(Relaxed));
            let value = old.value.max(u32::try_from(count).unwrap_or(u32::MAX));
            self.next_window.store(PackedRate { value, ..old }.pack(), Relaxed);
        }
    }

    /// Runs `write` under the sequence lock: the version is odd meanwhile, so that hits retry until it is done.
    fn write_published(&self, old: TaggedCount, new: TaggedCount, write: impl FnOnce()) {
        self.peers.store(TaggedCount { extra: old.extra | 1, ..old }.pack(), Relaxed);
        fence(Release);
        write();
        // The next even version; 0 means "never published" and is skipped.
        let version = (old.extra & 14) % 14 + 2;
        self.peers.store(TaggedCount { extra: version, ..new }.pack(), Release);
    }
}
