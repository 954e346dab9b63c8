//! Reserves the memory into which long bodies are loaded for plugins.
//!
//! A body that is small beside the free room gets its memory at once. The other bodies of a service stand in one line,
//! and the first one gets its memory if at least as much stays free as its service holds already. So small bodies do not
//! wait for large ones, and a service whose plugins are slow leaves room for other services. A client has one place
//! in a line, so clients take turns however many bodies each sends.
//!
//! One body that does not fit is admitted as an *overdraft*, because the room may be held by bodies that wait for it.

use std::pin::pin;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashMap;
use tidegate_base::lock::Lock;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

/// Number of copies of a long body for which memory is reserved: the loaded one, and two that plugins keep while they
/// wait, such as an edited body and the payload of a call.
pub(crate) const RESERVED_COPIES: usize = 3;
/// A body is small if it needs at most one of this many parts of the free room.
const SMALL_PARTS: usize = 16;
/// Time after which the overdraft of a response lets another service have one, so that a stall holds up no other service.
const OVERDRAFT_TIME: Duration = Duration::from_secs(2);

/// Each kind of body has `BodyLoads` of its own, because an exchange that holds one kind may wait for another.
#[derive(Clone, Copy)]
pub(crate) enum LoadKind {
    Request,
    Response,
    /// What a compressed response becomes.
    Inflation,
    /// What a plugin sends in a call.
    Payload,
    /// The reply to a call that a plugin makes.
    Reply,
}

/// The reservations of all workers for one `LoadKind`.
#[derive(Debug, Default)]
pub struct BodyLoads {
    /// Whether connections count these bodies too, so that their limit holds whatever is reserved.
    are_counted: bool,
    reserved_bytes: AtomicUsize,
    /// The services that have a reservation or a waiting body.
    lines: SharedById<ServiceLine>,
    /// The beginning of the latest overdraft, while its body is in memory.
    overdraft: Mutex<Weak<Instant>>,
    released: Notify,
}

/// The part of one service in `BodyLoads`.
#[derive(Debug)]
pub struct ServiceLine {
    all: Arc<BodyLoads>,
    reserved_bytes: AtomicUsize,
    unsent_bytes: AtomicUsize,
    /// The first body of the line has the only permit, so a release wakes one body of each service.
    first_place: Semaphore,
    /// The place of each client that waits.
    places: SharedById<Semaphore>,
}

/// Values that exist while they are in use.
#[derive(Debug)]
struct SharedById<T>(Mutex<HashMap<Uuid, Weak<T>>>);

/// Memory that stays reserved until the value is dropped, on any thread.
pub struct LoadReservation {
    line: Arc<ServiceLine>,
    bytes: usize,
    overdraft: Option<Arc<Instant>>,
}

/// In the data of plugins: the memory for their copies of a loaded request, until the end of `access`.
pub(crate) struct WorkingMemory {
    pub reservation: LoadReservation,
}

/// The owner of the bytes that plugins get.
pub(crate) struct LoadedBody {
    data: Vec<u8>,
    _reservation: LoadReservation,
}

/// Counts a response against its service until the value is dropped. It is not in the total of all services, because its
/// connection counts it already.
pub(crate) struct UnsentResponse {
    line: Arc<ServiceLine>,
    bytes: usize,
    overdraft: Option<Arc<Instant>>,
}

/// The memory in bytes at the moment of a decision.
#[derive(Clone, Copy)]
struct LoadRoom {
    room: usize,
    reserved: usize,
    /// The part of `reserved` that the service of the body holds, and its unsent responses.
    own: usize,
}

impl LoadKind {
    pub(crate) const ALL: [Self; 5] = [Self::Request, Self::Response, Self::Inflation, Self::Payload, Self::Reply];

    pub(crate) fn is_response(self) -> bool {
        matches!(self, Self::Response | Self::Inflation)
    }
}

impl BodyLoads {
    pub(crate) fn of(kind: LoadKind) -> Arc<Self> {
        Arc::new(Self { are_counted: kind.is_response(), ..Self::default() })
    }

    pub(crate) fn reserved_bytes(&self) -> usize {
        self.reserved_bytes.load(Relaxed)
    }

    pub fn line_of(self: &Arc<Self>, service: Uuid) -> Arc<ServiceLine> {
        self.lines.find_or_add(service, || ServiceLine {
            all: Arc::clone(self),
            reserved_bytes: AtomicUsize::new(0),
            unsent_bytes: AtomicUsize::new(0),
            first_place: Semaphore::new(1),
            places: SharedById::default(),
        })
    }
}

impl ServiceLine {
    /// Reserves memory if that needs no wait. `room_bytes`: what all reservations together may take.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize, room_bytes: usize) -> Option<LoadReservation> {
        let is_first = self.first_place.available_permits() > 0;
        self.reserve_now(bytes, room_bytes, is_first)
    }

    /// Waits until the memory is reserved.
    pub async fn reserve(
        self: &Arc<Self>,
        client: Uuid,
        bytes: usize,
        room_bytes: impl Fn() -> usize,
    ) -> LoadReservation {
        if let Some(reservation) = self.try_reserve(bytes, room_bytes()) {
            return reservation;
        }

        let place = self.places.find_or_add(client, || Semaphore::new(1));
        let _place = place.acquire().await;
        let _first_place = self.first_place.acquire().await;
        loop {
            // Before the decision, so that no release is missed. A body waits only while something is reserved, so one comes.
            let released = pin!(self.all.released.notified());
            if let Some(reservation) = self.reserve_now(bytes, room_bytes(), true) {
                return reservation;
            }
            if self.all.are_counted {
                let _ = timeout(OVERDRAFT_TIME, released).await;
            } else {
                released.await;
            }
        }
    }

    /// Counts a response that was made of a body of this line.
    pub(crate) fn unsent(self: &Arc<Self>, bytes: usize) -> UnsentResponse {
        self.unsent_bytes.fetch_add(bytes, Relaxed);
        UnsentResponse { line: Arc::clone(self), bytes, overdraft: None }
    }

    fn reserve_now(self: &Arc<Self>, bytes: usize, room: usize, is_first: bool) -> Option<LoadReservation> {
        // The lock also keeps two workers from reserving the same memory.
        let mut latest_overdraft = self.all.overdraft.locked();
        let reserved = self.all.reserved_bytes();
        let own_reserved = self.reserved_bytes.load(Relaxed);
        let state = LoadRoom { room, reserved, own: own_reserved + self.unsent_bytes.load(Relaxed) };

        let mut overdraft = None;
        if !state.admits(bytes, is_first) {
            let is_due = || latest_overdraft.upgrade().is_none_or(|since| since.elapsed() >= OVERDRAFT_TIME);
            let is_alone = if self.all.are_counted { own_reserved == 0 && is_due() } else { reserved == 0 };
            if !(is_first && is_alone && state.admits_overdraft()) {
                return None;
            }
            *latest_overdraft = Arc::downgrade(overdraft.insert(Arc::new(Instant::now())));
        }
        self.all.reserved_bytes.fetch_add(bytes, Relaxed);
        self.reserved_bytes.fetch_add(bytes, Relaxed);
        Some(LoadReservation { line: Arc::clone(self), bytes, overdraft })
    }
}

impl LoadReservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts the response to the body of this reservation.
    pub(crate) fn unsent(&self, bytes: usize) -> UnsentResponse {
        self.line.unsent(bytes).within(self.overdraft.clone())
    }
}

impl UnsentResponse {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts what plugins have made of this response.
    pub(crate) fn changed(&self, bytes: usize) -> Self {
        self.line.unsent(bytes).within(self.overdraft.clone())
    }

    fn within(mut self, overdraft: Option<Arc<Instant>>) -> Self {
        self.overdraft = overdraft;
        self
    }
}

impl LoadedBody {
    /// Returns bytes that take their part out of `reservation`, and keep it until their last reference is dropped.
    pub(crate) fn shared(data: Vec<u8>, reservation: &mut LoadReservation) -> Bytes {
        let bytes = data.len().min(reservation.bytes);
        reservation.bytes -= bytes;
        let part = LoadReservation { line: Arc::clone(&reservation.line), bytes, overdraft: None };
        Bytes::from_owner(Self { data, _reservation: part })
    }
}

impl AsRef<[u8]> for LoadedBody {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for UnsentResponse {
    fn drop(&mut self) {
        self.overdraft = None;
        self.line.unsent_bytes.fetch_sub(self.bytes, Relaxed);
        self.line.all.released.notify_waiters();
    }
}

impl Drop for LoadReservation {
    fn drop(&mut self) {
        self.overdraft = None;
        self.line.reserved_bytes.fetch_sub(self.bytes, Relaxed);
        self.line.all.reserved_bytes.fetch_sub(self.bytes, Relaxed);
        self.line.all.released.notify_waiters();
    }
}

impl<T> SharedById<T> {
    fn find_or_add(&self, id: Uuid, create: impl FnOnce() -> T) -> Arc<T> {
        let mut values = self.0.locked();
        if let Some(value) = values.get(&id).and_then(Weak::upgrade) {
            return value;
        }

        values.retain(|_, value| value.strong_count() > 0);
        let value = Arc::new(create());
        values.insert(id, Arc::downgrade(&value));
        value
    }
}

impl<T> Default for SharedById<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl LoadRoom {
    /// `is_first`: whether no other body of the service waits.
    fn admits(self, bytes: usize, is_first: bool) -> bool {
        let free = self.room.saturating_sub(self.reserved);
        bytes <= free / SMALL_PARTS || (is_first && self.own + bytes <= free)
    }

    /// False while the unsent responses of the service are what takes the room.
    fn admits_overdraft(self) -> bool {
        self.own <= self.room.saturating_sub(self.reserved)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures_util::FutureExt;
    use proptest::prelude::*;

    use super::*;

    const MIB: usize = 1 << 20;
    const ROOM: usize = 64 * MIB;

    #[test]
    fn large_bodies_of_one_service_leave_room_for_small_bodies_and_for_other_services() {
        let loads = Arc::<BodyLoads>::default();
        let busy = loads.line_of(Uuid::from_u128(1));
        let held = Vec::from_iter(std::iter::from_fn(|| busy.try_reserve(15 * MIB, ROOM)));
        assert_eq!(held.len(), 2);
        let mut waiting = Box::pin(busy.reserve(Uuid::nil(), 15 * MIB, || ROOM));
        assert!(waiting.as_mut().now_or_never().is_none());

        assert!(busy.try_reserve(MIB, ROOM).is_some());
        assert!(busy.try_reserve(3 * MIB, ROOM).is_none(), "it would overtake the waiting body");
        assert!(loads.line_of(Uuid::from_u128(2)).try_reserve(24 * MIB, ROOM).is_some());
        drop(held);
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn unsent_responses_hold_back_only_the_bodies_of_their_service() {
        let loads = Arc::<BodyLoads>::default();
        let line = loads.line_of(Uuid::from_u128(1));
        let unsent = line.unsent(ROOM + 1);
        let mut waiting = Box::pin(line.reserve(Uuid::nil(), 15 * MIB, || ROOM));
        assert!(waiting.as_mut().now_or_never().is_none());

        assert!(loads.line_of(Uuid::from_u128(2)).try_reserve(2 * ROOM, ROOM).is_some());
        drop(unsent);
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn one_slow_reader_does_not_hold_back_a_body_that_has_to_be_loaded_alone() {
        let line = Arc::<BodyLoads>::default().line_of(Uuid::nil());
        let _unsent = line.unsent(MIB);
        assert!(line.try_reserve(2 * ROOM, ROOM).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn services_take_turns_with_responses_beyond_the_room_unless_one_stalls() {
        let loads = BodyLoads::of(LoadKind::Response);
        let [full, first, second] = [1, 2, 3].map(|service| loads.line_of(Uuid::from_u128(service)));
        let _held = full.try_reserve(ROOM, ROOM).unwrap();
        let unsent = first.try_reserve(ROOM, ROOM).unwrap().unsent(MIB);
        assert!(second.try_reserve(ROOM, ROOM).is_none());

        drop(unsent);
        let _stalled = second.try_reserve(ROOM, ROOM).unwrap();
        assert!(first.try_reserve(ROOM, ROOM).is_none());
        drop(first.reserve(Uuid::nil(), ROOM, || ROOM).await);
        assert!(second.try_reserve(ROOM, ROOM).is_none(), "a service has one overdraft");
        assert!(first.try_reserve(ROOM, ROOM).is_some());
    }

    #[test]
    fn a_client_waits_for_one_body_of_a_client_that_has_sent_many() {
        let line = Arc::<BodyLoads>::default().line_of(Uuid::nil());
        let mut _held = line.try_reserve(ROOM, ROOM);
        let reserve = |client| (client, Box::pin(line.reserve(Uuid::from_u128(client), ROOM, || ROOM)));
        let mut waiting = Vec::from([1, 1, 1, 2].map(reserve));
        let mut order = Vec::new();
        for _ in 0..12 {
            let mut polled = waiting.iter_mut().enumerate();
            _held = polled.find_map(|(at, (_, body))| Some((at, body.now_or_never()?))).map(|(at, reservation)| {
                order.push(waiting.remove(at).0);
                reservation
            });
        }
        assert_eq!(order, [1, 2, 1, 1]);
    }

    proptest! {
        #[test]
        fn reservations_fit_into_the_room_and_each_body_gets_one(
            bodies in prop::collection::vec((0..4_u128, 1..ROOM, any::<prop::sample::Index>()), 1..60),
        ) {
            let loads = Arc::<BodyLoads>::default();
            let reserve = |(service, bytes, _): &(u128, usize, _)| {
                let line = loads.line_of(Uuid::from_u128(*service));
                let bytes = *bytes;
                Box::pin(async move { line.reserve(Uuid::from_u128(bytes as u128 % 3), bytes, || ROOM).await })
            };
            let mut waiting = Vec::from_iter(bodies.iter().map(reserve));
            let mut held = Vec::new();
            for (_, _, released) in &bodies {
                waiting.retain_mut(|body| body.now_or_never().map(|reservation| held.push(reservation)).is_none());
                prop_assert!(loads.reserved_bytes.load(Relaxed) <= ROOM);
                prop_assert!(!held.is_empty());
                held.swap_remove(released.index(held.len()));
            }
            prop_assert!(waiting.is_empty());
            prop_assert_eq!(loads.reserved_bytes.load(Relaxed), 0);
        }
    }
}
