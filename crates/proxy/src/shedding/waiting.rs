//! The requests of one worker that wait for a service or a plugin, and its quiet responses.
//!
//! A request only adds and removes its entry. Sums by service are computed when there is a shortage.

use std::cell::{Cell, Ref, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use foldhash::HashMap;
use slab::Slab;
use uuid::Uuid;

use crate::hint::rarely;
use crate::shedding::choice::{Holding, ResourceUse, SheddingOrder, stalled_services};
use crate::shedding::quiet::QuietResponses;
use crate::shedding::shortage::{SHORTAGES, Shortage};
use crate::shedding::silence::SilentServices;

/// Time for which the result of reading all entries is reused.
pub const SURVEY_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct WaitingRequests {
    entries: RefCell<Slab<ListEntry>>,
    /// Number of entries that have a socket to their service for themselves.
    sockets: Cell<usize>,
    /// Number of requests that are shed and whose tasks have not run since.
    leaving: Cell<usize>,
    /// The amount that those requests hold, by the shortage for which they are shed.
    leaving_amounts: [Cell<usize>; SHORTAGES],
    silent: RefCell<SilentServices>,
    quiet: RefCell<QuietResponses>,
    /// Number of requests for stalled services by client connection.
    stalled: RefCell<HashMap<usize, u32>>,
    /// Time at which `stalled` was computed.
    surveyed_at: Cell<Option<Instant>>,
}

/// One waiting request.
pub struct Waiter {
    pub service: Uuid,
    /// Start of the request.
    pub since: Instant,
    /// Slot of the client connection in the worker's list.
    pub connection: usize,
    pub awaited: Awaited,
    /// Set for a request with a body that shares its client connection.
    pub body: Option<Rc<BodyMemory>>,
}

/// What a request waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    /// Its service, over a socket of its own.
    Socket,
    /// Its service, over a shared HTTP/2 connection.
    SharedSocket,
    /// Its body, a plugin, its turn on the CPU, or the next round of a replay.
    Other,
}

/// Memory in bytes of the body of one HTTP/2 request.
#[derive(Default)]
pub struct BodyMemory {
    /// Data in h2's buffers.
    pub unread_bytes: Cell<usize>,
    /// Data that was taken from h2.
    pub taken_bytes: Cell<usize>,
    /// Buffers towards the upstream.
    pub upstream_bytes: Cell<usize>,
}

/// Keeps a request in the list until it is dropped.
pub struct ListedWait<'a> {
    list: &'a WaitingRequests,
    key: usize,
}

struct ListEntry {
    waiter: Waiter,
    /// Whether the response has begun.
    is_quiet: bool,
    waker: Option<Waker>,
    /// Why the request is shed, and the amount that this frees.
    shed: Option<(Shortage, usize)>,
}

impl BodyMemory {
    pub fn bytes(&self) -> usize {
        self.unread_bytes.get() + self.taken_bytes.get() + self.upstream_bytes.get()
    }
}

impl WaitingRequests {
    #[inline(always)]
    pub fn add(&self, waiter: Waiter) -> ListedWait<'_> {
        self.sockets.update(|count| count + usize::from(waiter.awaited == Awaited::Socket));
        let key = self.entries.borrow_mut().insert(ListEntry { waiter, is_quiet: false, waker: None, shed: None });
        ListedWait { list: self, key }
    }

    /// Lists a response that has begun, until `remove_quiet` is called with the returned key.
    pub fn add_quiet(&self, waiter: Waiter, waker: &Waker) -> usize {
        self.sockets.update(|count| count + usize::from(waiter.awaited == Awaited::Socket));
        self.quiet.borrow_mut().add(waiter.service, waiter.awaited == Awaited::Socket);
        self.entries.borrow_mut().insert(ListEntry { waiter, is_quiet: true, waker: Some(waker.clone()), shed: None })
    }

    /// Has all quiet responses polled.
    pub fn wake_quiet(&self) {
        for (_, entry) in self.entries.borrow().iter().filter(|(_, entry)| entry.is_quiet) {
            if let Some(waker) = &entry.waker {
                waker.wake_by_ref();
            }
        }
    }

    pub fn remove_quiet(&self, key: usize) {
        if let Some(ListEntry { waiter, .. }) = self.entries.borrow().get(key) {
            self.quiet.borrow_mut().remove(waiter.service, waiter.awaited == Awaited::Socket);
        }
        self.remove(key);
    }

    #[inline(always)]
    fn remove(&self, key: usize) {
        let Some(entry) = self.entries.borrow_mut().try_remove(key) else { return };
        self.sockets.update(|count| count - usize::from(entry.waiter.awaited == Awaited::Socket));
        if let Some((shortage, amount)) = entry.shed {
            self.leaving.update(|count| count - 1);
            self.leaving_amounts[shortage as usize].update(|total| total - amount);
        }
    }

    #[inline(always)]
    pub fn quiet(&self) -> Ref<'_, QuietResponses> {
        self.quiet.borrow()
    }

    /// Returns the shortage for which the request with this key is shed.
    pub fn shortage(&self, key: usize) -> Option<Shortage> {
        self.entries.borrow().get(key)?.shed.map(|(shortage, _)| shortage)
    }

    pub fn count(&self) -> usize {
        self.entries.borrow().len()
    }

    pub fn sockets(&self) -> usize {
        self.sockets.get()
    }

    /// Returns the amount of a resource that shed requests are about to free.
    pub fn leaving(&self, shortage: Shortage) -> usize {
        self.leaving_amounts[shortage as usize].get()
    }

    /// Returns the shortage for which a new request is not sent to its service.
    #[inline(always)]
    pub fn refusal(&self, service: &Uuid) -> Option<Shortage> {
        if self.silent.borrow().is_empty() {
            return None;
        }
        self.silent.borrow_mut().refusal(*service, Instant::now())
    }

    #[inline(always)]
    pub fn record_response(&self, service: &Uuid) {
        if !self.silent.borrow().is_empty() {
            self.silent.borrow_mut().record_response(*service);
        }
    }

    /// Returns the order for one resource. `measure` returns the amount that a request holds, and the memory in bytes of
    /// its connection.
    pub fn order(&self, usage: ResourceUse, measure: impl Fn(&Waiter) -> (usize, usize)) -> SheddingOrder {
        let entries = self.entries.borrow();
        let staying = entries.iter().filter(|(_, entry)| entry.shed.is_none());
        let holdings = staying.map(|(key, ListEntry { waiter, is_quiet, .. })| {
            let (amount, connection_bytes) = measure(waiter);
            let Waiter { since, service, .. } = *waiter;
            Holding { is_refusable: !is_quiet, amount, connection_bytes, since, service, key }
        });
        SheddingOrder::new(holdings, usage)
    }

    /// Sheds requests until they hold `needed` together or `order` ends. Returns the amount that they hold.
    pub fn shed(
        &self,
        mut order: impl Iterator<Item = Holding>,
        needed: usize,
        shortage: Shortage,
        now: Instant,
    ) -> usize {
        let mut freed = 0;
        while freed < needed
            && let Some(holding) = order.next()
        {
            self.shed_one(holding.key, holding.amount, shortage, now);
            freed += holding.amount;
        }
        freed
    }

    /// Sheds the request with this key, unless it is shed already.
    fn shed_one(&self, key: usize, amount: usize, shortage: Shortage, now: Instant) {
        let mut entries = self.entries.borrow_mut();
        let Some(entry) = entries.get_mut(key).filter(|entry| entry.shed.is_none()) else { return };
        entry.shed = Some((shortage, amount));
        self.leaving.update(|count| count + 1);
        self.leaving_amounts[shortage as usize].update(|total| total + amount);
        if entry.waiter.awaited != Awaited::Other {
            self.silent.borrow_mut().record_shed(entry.waiter.service, shortage, now);
        }
        if let Some(waker) = &entry.waker {
            waker.wake_by_ref();
        }
    }

    /// Returns the number of requests of a client connection that wait for stalled services.
    pub fn stalled_on(&self, connection: usize, now: Instant) -> u32 {
        let mut stalled = self.stalled.borrow_mut();
        if self.surveyed_at.get().is_none_or(|at| at + SURVEY_INTERVAL <= now) {
            self.surveyed_at.set(Some(now));
            let entries = self.entries.borrow();
            let waiters = || entries.iter().map(|(_, entry)| &entry.waiter);
            let services = stalled_services(waiters().map(|waiter| (waiter.service, waiter.since)), now);
            stalled.clear();
            for waiter in waiters().filter(|waiter| services.contains(&waiter.service)) {
                *stalled.entry(waiter.connection).or_default() += 1;
            }
        }
        stalled.get(&connection).copied().unwrap_or(0)
    }
}

impl ListedWait<'_> {
    /// Returns the shortage for which the request is shed.
    #[cold]
    pub fn shortage(&self) -> Option<Shortage> {
        self.list.shortage(self.key)
    }

    /// Returns when the request is shed.
    pub async fn until_shed(&self) -> Shortage {
        self.unless_shed(Pin::new(&mut std::future::pending()), |shortage| shortage).await
    }

    /// Returns the output of `future`, or that of `when_shed` as soon as the request is shed. Only one task may poll it.
    #[inline(always)]
    pub fn unless_shed<F: Future>(
        &self,
        mut future: Pin<&mut F>,
        when_shed: impl Fn(Shortage) -> F::Output,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |cx| {
            if rarely(self.list.leaving.get() > 0)
                && let Some(shortage) = self.shortage()
            {
                return Poll::Ready(when_shed(shortage));
            }
            // Before the poll, in which the request can cause a shortage and be shed.
            if let Some(entry) = self.list.entries.borrow_mut().get_mut(self.key) {
                entry.waker.get_or_insert_with(|| cx.waker().clone());
            }
            future.as_mut().poll(cx)
        })
    }
}

impl Drop for ListedWait<'_> {
    #[inline(always)]
    fn drop(&mut self) {
        self.list.remove(self.key);
    }
}
