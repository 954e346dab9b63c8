//! The queue's behaviour as scripts: inputs at given times, and the outputs that are expected from them.

use super::*;

/// Runs a queue of numbers with a clock of its own, and records each output as text with its time in ms.
struct Script {
    core: QueueCore<u32>,
    started: Instant,
    now: Instant,
    log: Vec<String>,
    /// Deliveries whose outcome was not reported to the queue yet.
    open: VecDeque<u64>,
}

impl Script {
    fn new(options: QueueOptions) -> Self {
        let now = Instant::now();
        Self { core: QueueCore::new(options), started: now, now, log: Vec::new(), open: VecDeque::new() }
    }

    fn push(&mut self, entries: impl IntoIterator<Item = u32>) -> &mut Self {
        for entry in entries {
            self.core.push(self.now, entry, 10);
        }
        self.record_outputs()
    }

    fn push_sized(&mut self, entry: u32, bytes: usize) -> &mut Self {
        self.core.push(self.now, entry, bytes);
        self.record_outputs()
    }

    /// Advances the clock, with a `tick` whenever one is due.
    fn advance(&mut self, ms: u64) -> &mut Self {
        let until = self.now + Duration::from_millis(ms);
        while let Some(at) = self.core.wake_at().filter(|at| *at <= until) {
            self.now = at.max(self.now);
            self.core.tick(self.now);
            self.record_outputs();
            if self.core.is_over() {
                break;
            }
        }
        self.now = until;
        self
    }

    fn deliver(&mut self) -> &mut Self {
        let delivery = self.open.pop_front().unwrap();
        self.core.delivered(self.now, delivery);
        self.record_outputs()
    }

    fn fail(&mut self) -> &mut Self {
        let delivery = self.open.pop_front().unwrap();
        self.core.failed(self.now, delivery, "no".to_owned());
        self.record_outputs()
    }

    fn close(&mut self, limit_ms: u64) -> &mut Self {
        self.core.close(self.now, self.now + Duration::from_millis(limit_ms));
        self.record_outputs()
    }

    fn record_outputs(&mut self) -> &mut Self {
        while let Some(output) = self.core.output() {
            let text = match output {
                QueueOutput::Deliver { delivery, batch } => {
                    self.open.push_back(delivery);
                    format!("send {batch:?}")
                }
                QueueOutput::Notice(notice) => format!("{notice:?}"),
            };
            self.log.push(format!("{} {text}", (self.now - self.started).as_millis()));
        }
        self
    }

    /// Compares the outputs since the last call.
    fn expect_outputs(&mut self, expected: &[&str]) -> &mut Self {
        assert_eq!(std::mem::take(&mut self.log), expected);
        self
    }
}

fn batches_of(size: usize) -> QueueOptions {
    QueueOptions { max_batch_size: size, ..QueueOptions::default() }
}

#[test]
fn a_batch_size_of_one_sends_at_once_and_one_at_a_time() {
    let mut script = Script::new(batches_of(1));
    script
        .push([1, 2, 3])
        .expect_outputs(&["0 send [1]"])
        .deliver()
        .expect_outputs(&["0 send [2]"])
        .deliver()
        .expect_outputs(&["0 send [3]"]);
    script.deliver().advance(5_000).expect_outputs(&[]);
    assert_eq!(script.core.wake_at(), None);
    assert_eq!(script.core.totals(), QueueTotals { pushed: 3, delivered: 3, ..QueueTotals::default() });
}

#[test]
fn a_complete_batch_is_sent_at_once() {
    Script::new(batches_of(3))
        .push([1, 2])
        .expect_outputs(&[])
        .advance(500)
        .push([3])
        .expect_outputs(&["500 send [1, 2, 3]"]);
}

#[test]
fn an_incomplete_batch_waits_for_the_coalescing_delay_from_its_first_entry() {
    Script::new(batches_of(3))
        .push([1])
        .advance(900)
        .push([2])
        .expect_outputs(&[])
        .advance(99)
        .expect_outputs(&[])
        .advance(1)
        .expect_outputs(&["1000 send [1, 2]"]);
}

#[test]
fn a_batch_due_within_50_ms_is_sent_at_once() {
    Script::new(batches_of(3)).push([1]).advance(949).push([2]).expect_outputs(&[]).advance(10).expect_outputs(&[]);
    Script::new(batches_of(3)).push([1]).advance(951).push([2]).expect_outputs(&["951 send [1, 2]"]);
    let quick = QueueOptions { max_coalescing_delay: Duration::from_millis(49), ..batches_of(3) };
    Script::new(quick).push([1]).expect_outputs(&["0 send [1]"]);
}

#[test]
fn entries_accumulate_during_a_delivery_and_form_the_next_batch() {
    let mut script = Script::new(batches_of(2));
    script.push([1, 2, 3, 4, 5]).expect_outputs(&["0 send [1, 2]"]).advance(3_000).expect_outputs(&[]);
    script.deliver().expect_outputs(&["3000 send [3, 4]"]).advance(10).deliver().expect_outputs(&[]);
    script.advance(1_000).expect_outputs(&["4010 send [5]"]);
}

#[test]
fn defaults_make_14_attempts_in_82_seconds() {
    let mut script = Script::new(batches_of(1));
    script.push([1]);
    let mut attempts = 0;
    while let Some(delivery) = script.open.pop_front() {
        attempts += 1;
        script.core.failed(script.now, delivery, "no".to_owned());
        script.record_outputs();
        let next = script.core.wake_at().map_or(0, |at| (at - script.now).as_millis() as u64);
        script.advance(next);
    }
    assert_eq!(attempts, 14);
    assert_eq!(script.log.last().unwrap(), "81910 GaveUp { lost: 1, first: true }");
    assert_eq!(script.core.totals().dropped_failed, 1);
}

#[test]
fn a_failed_batch_is_sent_again_after_a_delay_that_doubles() {
    let mut script = Script::new(batches_of(2));
    script.push([1, 2]).expect_outputs(&["0 send [1, 2]"]);
    script
        .fail()
        .push([3])
        .expect_outputs(&[r#"0 Failed { reason: "no", first: true }"#])
        .advance(10)
        .expect_outputs(&["10 send [1, 2]"]);
    script
        .fail()
        .expect_outputs(&[r#"10 Failed { reason: "no", first: false }"#])
        .advance(20)
        .expect_outputs(&["30 send [1, 2]"]);
    script.deliver().expect_outputs(&["30 Recovered { lost: 0 }"]).advance(1_000).expect_outputs(&["1030 send [3]"]);
    script.fail().expect_outputs(&[r#"1030 Failed { reason: "no", first: true }"#]);
}

#[test]
fn a_retry_time_of_zero_means_one_attempt() {
    let options = QueueOptions { max_retry_time: Duration::ZERO, ..batches_of(1) };
    let mut script = Script::new(options);
    script.push([1, 2]).expect_outputs(&["0 send [1]"]).fail();
    script.expect_outputs(&[
        r#"0 Failed { reason: "no", first: true }"#,
        "0 GaveUp { lost: 1, first: true }",
        "0 send [2]",
    ]);
    script.push([3]).fail();
    script.expect_outputs(&[
        r#"0 Failed { reason: "no", first: false }"#,
        "0 GaveUp { lost: 1, first: false }",
        "0 send [3]",
    ]);
    script.deliver().expect_outputs(&["0 Recovered { lost: 2 }"]);
}

#[test]
fn a_full_queue_evicts_the_oldest_entries_and_is_reported_once() {
    let mut script = Script::new(QueueOptions { max_entries: 5, ..batches_of(1) });
    script.push([0]).expect_outputs(&["0 send [0]"]);
    script.push([1, 2, 3]).expect_outputs(&[]).push([4]).expect_outputs(&["0 NearFull"]).push([5]).expect_outputs(&[]);
    script.push([6]).expect_outputs(&["0 Full"]).push([7, 8]).expect_outputs(&[]);
    script
        .deliver()
        .expect_outputs(&["0 Resumed { dropped: 3 }", "0 send [4]"])
        .deliver()
        .expect_outputs(&["0 send [5]"]);
    assert_eq!(script.core.totals().dropped_full, 3);
    // Three entries wait, which is below 80 %. Reaching 80 % again is reported again.
    script.push([9]).expect_outputs(&["0 NearFull"]);
}

#[test]
fn only_waiting_entries_count_towards_the_number_of_entries() {
    let mut script = Script::new(QueueOptions { max_entries: 2, ..batches_of(4) });
    script.push([1, 2, 3, 4]).expect_outputs(&["0 send [1, 2, 3, 4]"]);
    script.push([5, 6]).expect_outputs(&["0 NearFull"]).push([7]).expect_outputs(&["0 Full"]);
    script.deliver().expect_outputs(&["0 Resumed { dropped: 1 }"]).advance(1_000).expect_outputs(&["1000 send [6, 7]"]);
}

#[test]
fn bytes_are_bounded_by_evicting_the_oldest() {
    let mut script = Script::new(QueueOptions { max_bytes: Some(100), ..batches_of(1) });
    script.push([0]).push_sized(1, 60).push_sized(2, 40).expect_outputs(&["0 send [0]"]);
    script.push_sized(3, 50).expect_outputs(&["0 BytesExceeded { dropped: 1 }"]).push_sized(4, 100).expect_outputs(&[]);
    script
        .push_sized(5, 101)
        .expect_outputs(&["0 TooLarge { bytes: 101, max_bytes: 100 }"])
        .push_sized(6, 200)
        .expect_outputs(&[]);
    script.deliver().expect_outputs(&["0 send [4]"]).deliver().expect_outputs(&[]);
    assert_eq!(script.core.totals().dropped_bytes, 5);
    script.push_sized(7, 102).expect_outputs(&["0 TooLarge { bytes: 102, max_bytes: 100 }"]);
}

#[test]
fn eviction_from_an_incomplete_batch_keeps_its_deadline() {
    let mut script = Script::new(QueueOptions { max_bytes: Some(20), ..batches_of(5) });
    script.push([1, 2]).advance(500).push([3]).expect_outputs(&["500 BytesExceeded { dropped: 1 }"]);
    script.advance(500).expect_outputs(&["1000 send [2, 3]"]);
}

#[test]
fn with_unlimited_concurrency_every_entry_is_a_delivery_of_its_own() {
    let mut script = Script::new(QueueOptions { unlimited: true, max_entries: 3, ..batches_of(10) });
    script
        .push([1, 2, 3])
        .expect_outputs(&["0 send [1]", "0 send [2]", "0 send [3]"])
        .push([4, 5])
        .expect_outputs(&["0 Full"]);
    script.fail().expect_outputs(&[r#"0 Failed { reason: "no", first: true }"#]);
    script
        .deliver()
        .expect_outputs(&["0 Recovered { lost: 0 }", "0 Resumed { dropped: 2 }"])
        .push([6])
        .expect_outputs(&["0 send [6]"]);
    script.advance(10).expect_outputs(&["10 send [1]"]);
}

#[test]
fn closing_sends_waiting_entries_and_starts_pending_retries_at_once() {
    let mut script = Script::new(batches_of(2));
    script.push([1, 2]).advance(1).fail().push([3, 4, 5]).advance(1);
    script.log.clear();
    script
        .close(1_000)
        .expect_outputs(&["2 send [1, 2]"])
        .push([6])
        .deliver()
        .expect_outputs(&["2 Recovered { lost: 0 }", "2 send [3, 4]"]);
    script.deliver().expect_outputs(&["2 send [5]"]);
    assert!(!script.core.is_over());
    script.deliver();
    assert!(script.core.is_over());
    assert_eq!(
        script.core.totals(),
        QueueTotals { pushed: 6, delivered: 5, dropped_closed: 1, ..QueueTotals::default() }
    );
}

#[test]
fn undelivered_entries_are_dropped_and_counted_at_the_end() {
    let mut script = Script::new(batches_of(1));
    script.push([1, 2, 3]).close(1_000).expect_outputs(&["0 send [1]"]).advance(999).expect_outputs(&[]);
    script.advance(1).expect_outputs(&["1000 Ended { lost: 3 }"]);
    assert!(script.core.is_over());
    script.deliver();
    assert_eq!(script.core.totals(), QueueTotals { pushed: 3, dropped_closed: 3, ..QueueTotals::default() });
}

proptest::proptest! {
    /// For arbitrary inputs: every lost entry is counted, the order is kept, and the bounds hold.
    #[test]
    fn every_entry_is_accounted_for(
        events in proptest::collection::vec((0_u8..6, 1_usize..40), 0..200),
        size in 1_usize..5, entries in 1_usize..8, bytes in proptest::option::of(20_usize..100),
        unlimited in proptest::prelude::any::<bool>(),
    ) {
        let options = QueueOptions { max_batch_size: size, max_entries: entries, max_bytes: bytes, unlimited, ..QueueOptions::default() };
        let (mut core, mut now) = (QueueCore::new(options), Instant::now());
        let (mut open, mut next, mut last) = (Vec::new(), 0_u32, 0_u32);
        for (event, number) in events {
            match (event, open.pop()) {
                (0 | 1, delivery) => { next += 1; open.extend(delivery); core.push(now, next, number) }
                (2, Some((delivery, _))) => core.delivered(now, delivery),
                (3, Some((delivery, _))) => core.failed(now, delivery, String::new()),
                (_, delivery) => { open.extend(delivery); now += Duration::from_millis(number as u64 * 20); core.tick(now) }
            }
            while let Some(output) = core.output() {
                let QueueOutput::Deliver { delivery, batch } = output else { continue };
                assert!(batch.len() <= size && batch.is_sorted());
                if !unlimited {
                    assert!(open.is_empty(), "one delivery at a time");
                    assert!(batch[0] >= last, "in order");
                    last = batch[0];
                }
                open.push((delivery, batch.len()));
            }
            let held: usize = core.deliveries.iter().map(|delivery| delivery.batch.len()).sum::<usize>() + core.waiting();
            let totals = core.totals();
            let gone = totals.delivered + totals.dropped_full + totals.dropped_bytes + totals.dropped_failed;
            assert_eq!(totals.pushed, gone + held as u64);
            assert!(core.waiting() <= entries.max(size));
            assert!(bytes.is_none_or(|max| core.bytes <= max));
            assert_eq!(core.bytes, core.entries.iter().map(|entry| entry.bytes).sum::<usize>());
        }
    }
}

impl Script {
    /// Fails the attempt with a response that requests a pause.
    fn throttle(&mut self, seconds: u64) -> &mut Self {
        self.core.pause(self.now, Duration::from_secs(seconds));
        self.fail()
    }

    fn reject(&mut self, entries: usize) -> &mut Self {
        let delivery = self.open.pop_front().unwrap();
        self.core.settled(self.now, delivery, entries);
        self.record_outputs()
    }

    /// Returns the recorded attempts without the notices.
    fn attempts(&self) -> Vec<&str> {
        self.log.iter().map(String::as_str).filter(|line| line.contains(" send ")).collect()
    }
}

#[test]
fn no_batch_is_sent_during_a_pause_that_the_server_requests() {
    let mut script = Script::new(QueueOptions::default());
    script.push([1, 2]).throttle(30).advance(30_000).throttle(u64::MAX).advance(300_000);
    // The first batch is beyond `max_retry_time` now. The pause also applies to the next one.
    script.throttle(5).advance(5_000).deliver().push([3]);
    let expected = ["0 send [1]", "30000 send [1]", "330000 send [1]", "335000 send [2]", "335000 send [3]"];
    assert_eq!(script.attempts(), expected);

    let mut script = Script::new(QueueOptions { unlimited: true, ..QueueOptions::default() });
    script.push([1, 2]).fail().throttle(1).push([3]).advance(1_000);
    assert_eq!(script.attempts()[2..], ["1000 send [1]", "1000 send [2]", "1000 send [3]"]);
}

#[test]
fn rejected_entries_are_counted_and_not_sent_again() {
    let mut script = Script::new(QueueOptions { max_batch_size: 3, ..QueueOptions::default() });
    script.push(1..=6).reject(usize::MAX).reject(1).advance(100_000);
    assert_eq!(script.log, ["0 send [1, 2, 3]", "0 send [4, 5, 6]"]);
    assert_eq!((script.core.totals().delivered, script.core.totals().dropped_failed), (2, 4));
}

#[test]
fn a_batch_is_sent_when_it_fills_its_part_of_the_room_and_waiting_entries_yield_to_a_smaller_room() {
    let mut script = Script::new(QueueOptions { max_batch_size: 100, ..QueueOptions::default() });
    script.core.set_room(script.now, 200);
    script.push(0..13);
    assert_eq!((script.open.len(), script.core.waiting()), (1, 10));
    assert_eq!(script.core.held_bytes(), 100 + DELIVERY_COPIES * 30);

    script.core.set_room(script.now, 40);
    assert_eq!((script.core.waiting(), script.core.totals().dropped_bytes), (4, 6));
}

#[test]
fn a_batch_that_loses_its_room_is_sent_early() {
    let mut script = Script::new(QueueOptions { max_batch_size: 100, ..QueueOptions::default() });
    script.push(0..3);
    assert_eq!(script.core.held_bytes(), DELIVERY_COPIES * 30);

    script.core.set_room(script.now, 200);
    assert_eq!((script.core.waiting(), script.core.totals().dropped()), (0, 0));
}

#[test]
fn an_idle_queue_drops_an_entry_that_is_longer_than_the_room() {
    for unlimited in [false, true] {
        let mut script = Script::new(QueueOptions { unlimited, ..QueueOptions::default() });
        script.core.set_room(script.now, 9);
        script.push(0..1);
        assert_eq!((script.core.held_bytes(), script.core.totals().dropped()), (0, 1));
    }
}

#[test]
fn parallel_deliveries_take_half_of_the_room() {
    let mut script = Script::new(QueueOptions { unlimited: true, ..QueueOptions::default() });
    script.core.set_room(script.now, 200);
    script.push(0..20);
    assert_eq!((script.open.len(), script.core.totals().dropped_full), (11, 9));
}
