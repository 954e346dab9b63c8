//! Two processes of one node, which pass their states and answers as JSON.

use std::sync::Arc;
use std::time::Duration;

use crate::counter::budget::{Budget, BudgetClaim};
use crate::counter::decision::{DrainState, OwnerAnswers, Predecessors};
use crate::counter::strict::CounterFamily;
use crate::counter::{AnyLimit, Charge, Consistency, Counters, LimitHit, Period};
use crate::in_flight::SlotLimit;

const NOW_MS: u64 = 1_800_001_200_000;
const NO_WAIT: (CounterFamily, Duration) = (CounterFamily::UNKNOWN, Duration::ZERO);
const HELD: LimitHit =
    LimitHit { subject: 1 << 40, consistency: Consistency::Local, charge: Charge::ONE, is_held: true };

struct Restart {
    old: Arc<Counters>,
    new: Arc<Counters>,
    owner: Predecessors,
}

impl Restart {
    fn of(old: Arc<Counters>) -> Self {
        old.leave_decisions_to_successor();
        let new = Arc::<Counters>::default();
        Self { old, owner: Predecessors::new(new.clone()), new }
    }

    /// Lets the owner read the state of the old process, and returns its answers.
    fn answer(&mut self, earlier: &OwnerAnswers) -> OwnerAnswers {
        let state = serde_json::to_string(&self.old.drain_state()).unwrap();
        self.owner.follow(vec![("old".to_owned(), serde_json::from_str(&state).unwrap())], |_| earlier.clone());
        self.owner.decide(NOW_MS);
        serde_json::from_str(&serde_json::to_string(&self.owner.answers("old")).unwrap()).unwrap()
    }

    fn exchange(&mut self) {
        let answers = self.answer(&OwnerAnswers::default());
        self.old.receive_answers(answers);
        self.answer(&OwnerAnswers::default());
    }
}

fn per_day(limit: f64) -> [AnyLimit; 1] {
    [AnyLimit { period: Period::Day.into(), limit }]
}

fn is_admitted_at_once(counters: &Arc<Counters>) -> bool {
    counters.decide_rate(&HELD, &per_day(1.0), NO_WAIT, NOW_MS).is_ok_and(|ruling| ruling.verdict.admitted)
}

#[test]
fn an_answer_takes_room_until_its_request_gives_it_back_also_under_a_further_owner() {
    let mut restart = Restart::of(Arc::default());
    let wait = restart.old.decide_rate(&HELD, &per_day(1.0), NO_WAIT, NOW_MS).unwrap_err();
    let answers = restart.answer(&OwnerAnswers::default());
    assert!(!is_admitted_at_once(&restart.new));

    let mut restart = Restart::of(restart.old);
    let answers = restart.answer(&answers);
    assert!(!is_admitted_at_once(&restart.new));

    assert!(restart.old.receive_answers(answers));
    let ruling = wait.retry(NOW_MS).unwrap();
    restart.exchange();
    assert!(ruling.verdict.admitted && !is_admitted_at_once(&restart.new));

    drop(ruling);
    restart.exchange();
    assert!(is_admitted_at_once(&restart.new));
}

#[test]
fn a_request_that_has_ended_before_its_answer_keeps_nothing() {
    let mut restart = Restart::of(Arc::default());
    let one = SlotLimit { places: 1, queue_len: 0, is_shared: false };
    drop(restart.old.decide_slot(7, one, Duration::ZERO));
    drop(restart.old.decide_rate(&HELD, &per_day(1.0), NO_WAIT, NOW_MS));
    restart.exchange();

    assert!(!restart.old.has_open_questions());
    assert_eq!(restart.new.in_progress().read(7), (0, 0));
    assert!(is_admitted_at_once(&restart.new));
}

#[test]
fn a_queued_request_moves_to_the_queue_of_the_successor() {
    let old = Arc::<Counters>::default();
    let one = SlotLimit { places: 1, queue_len: 1, is_shared: false };
    let patience = Duration::from_secs(9);
    let Ok(Some(running)) = old.decide_slot(7, one, patience) else { panic!("the slot is free") };
    let Err(queued) = old.decide_slot(7, one, patience) else { panic!("the queue has room") };

    let mut restart = Restart::of(old);
    let Err(asking) = queued.retry(Duration::ZERO) else { panic!("the slot is held") };
    restart.exchange();
    assert_eq!(restart.new.in_progress().read(7), (1, 1));

    drop(running);
    restart.exchange();
    let Ok(Some(_slot)) = asking.retry(Duration::ZERO) else { panic!("the slot was freed") };
    assert_eq!(restart.new.in_progress().read(7), (1, 0));
}

#[test]
fn a_reservation_of_the_successor_is_held_once_and_given_back() {
    let mut restart = Restart::of(Arc::default());
    let [limit] = per_day(100.0);
    let budget = Budget { subject: 3 << 40, family: CounterFamily::UNKNOWN, consistency: Consistency::Cluster, limit };
    let claims = [BudgetClaim { budget, amount: 60, needed: 60 }];
    let waits = [(); 2].map(|()| restart.old.decide_budgets(&claims, Duration::ZERO, NOW_MS).unwrap_err());
    restart.exchange();

    let [first, second] = waits.map(|wait| wait.try_finish(Duration::ZERO).unwrap());
    assert!(first.reserved.is_ok() && second.reserved.is_err());
    assert_eq!((second.balances[0].free, restart.new.balance(&budget, NOW_MS).free), (40, 40));

    drop(first);
    restart.exchange();
    assert_eq!((restart.new.balance(&budget, NOW_MS).free, restart.new.open_reservations()), (100, 0));
}

#[test]
fn a_question_without_an_answer_is_refused_provisionally() {
    let restart = Restart::of(Arc::default());
    let wait = restart.old.decide_rate(&HELD, &per_day(5.0), NO_WAIT, NOW_MS).unwrap_err();
    let ruling = wait.retry(NOW_MS + 59_000).unwrap_err().retry(NOW_MS + 60_000).unwrap();
    assert!(!ruling.verdict.admitted && ruling.is_provisional);
}

#[test]
fn a_question_of_a_later_release_is_refused_and_hides_no_amount() {
    let state = r#"{"slots":[{"subject":7,"held":2,"is_shared":false}],"questions":[[1,{"kind":"other","size":3}]]}"#;
    let state: DrainState = serde_json::from_str(state).unwrap();
    let new = Arc::<Counters>::default();
    let mut owner = Predecessors::new(new.clone());
    owner.follow(vec![("old".to_owned(), state)], |_| OwnerAnswers::default());
    owner.decide(NOW_MS);

    assert!(!owner.answers("old").0[&1].is_admitted);
    assert_eq!(new.in_progress().read(7), (2, 0));
}
