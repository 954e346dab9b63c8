//! The module `tidegate.counters`: limits that hold for the whole cluster, on the counters of the rate limiting plugins.
//! No method waits for a peer. In a draining process, `hit` waits for the successor, if its phase can wait.

use std::sync::Arc;
use std::time::Duration;

use mlua::{IntoLuaMulti, Lua, LuaString, Table, UserData, UserDataFields, UserDataMethods, Value};
use tidegate_base::clock::unix_ms;
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::{AnyLimit, AnyPeriod, Charge, Consistency, CounterName, Counters, LimitHit, Verdict};
use uuid::Uuid;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, one};
use crate::engine::current::check_may_wait;
use crate::engine::host_function::{Wait, plain, waiting};
use crate::engine::library::table_of;
use crate::node::LuaHost;
use crate::shared::values::node;

/// The namespace of the UUIDs that stand for the names of counters. Counts are stored and sent under these UUIDs.
const NAMESPACE: Uuid = Uuid::from_u128(0x7469_6465_6761_4465_8063_6f75_6e74_0001);
/// The largest limit and amount.
const COUNT_MAX: u64 = u32::MAX as u64;
/// Number of characters of a key that the Admin API shows. Keys may be secrets.
const SHOWN_KEY_LEN: usize = 8;

/// A limit with a count for each key.
struct LuaCounter {
    name: String,
    id: Uuid,
    limit: AnyLimit,
}

pub(super) fn open(lua: &Lua) -> LuaResult<Value> {
    table_of(lua, &[plain("new", new)]).map(Value::Table)
}

fn new(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let name = arguments.text(0, "the name of the counter")?;
    let options = arguments.table(1, "the options")?;
    check_names(options)?;
    let limit = whole(&options.get("limit")?, "limit", COUNT_MAX)?;
    let window_s = whole(&options.get("window")?, "window", AnyPeriod::LENGTH_MAX_S)?;
    let period =
        if options.get::<bool>("sliding")? { AnyPeriod::sliding(window_s) } else { AnyPeriod::fixed(window_s) };
    let period = period.ok_or_else(|| failure(format!("window is {window_s}: beyond 97 days, use whole minutes")))?;
    let id = Uuid::new_v5(&NAMESPACE, name.as_bytes());
    one(lua, LuaCounter { name, id, limit: AnyLimit { period, limit: limit as f64 } })
}

fn check_names(options: &Table) -> LuaResult<()> {
    options.for_each(|name: Value, _: Value| match name.to_string()?.as_str() {
        "limit" | "window" | "sliding" => Ok(()),
        name => Err(failure(format!("unknown option '{name}': a counter has limit, window and sliding"))),
    })
}

fn whole(value: &Value, name: &str, max: u64) -> LuaResult<u64> {
    let number = value.as_integer().map(|number| number as f64).or(value.as_number());
    match number.filter(|number| number.fract() == 0.0 && (1.0..=max as f64).contains(number)) {
        Some(number) => Ok(number as u64),
        None => Err(failure(format!("{name} must be a whole number from 1 to {max}, not {}", value.to_string()?))),
    }
}

fn host(lua: &Lua) -> LuaResult<Arc<dyn LuaHost>> {
    node(lua).host().ok_or_else(|| failure("counters cannot be used before the node runs"))
}

fn amount(value: &Value) -> LuaResult<u64> {
    if value.is_nil() { Ok(1) } else { whole(value, "amount", COUNT_MAX) }
}

fn key(lua: &Lua, value: Value) -> LuaResult<LuaString> {
    let type_name = value.type_name();
    lua.coerce_string(value)?.ok_or_else(|| failure(format!("key must be a string, not {type_name}")))
}

/// The method `hit`: counts unless the limit is reached.
fn hit(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let counter = arguments.value(0).as_userdata().and_then(|counter| counter.borrow::<LuaCounter>().ok());
    let counter = counter.ok_or_else(|| failure("call the method with a colon: counter:hit(key)"))?;
    let key = key(lua, arguments.value(1).clone())?;
    let amount = amount(arguments.value(2))?;
    let host = host(lua)?;
    let subject = counter.subject(host.counters(), &key);
    let limit = counter.limit;
    let charge = Charge { amount, ..Charge::ONE };

    if host.counters().has_successor()
        && check_may_wait().is_ok()
        && let Some(counters) = host.shared_counters()
    {
        let lua = lua.clone();
        let hit = LimitHit { subject, consistency: Consistency::Cluster, charge, is_held: false };
        return Wait::until(async move {
            let ruling = match counters.decide_rate(&hit, &[limit], (CounterFamily::UNKNOWN, Duration::ZERO), unix_ms())
            {
                Ok(ruling) => ruling,
                Err(wait) => wait.finish().await,
            };
            hit_results(&counters, (subject, limit), amount, &ruling.verdict).into_lua_multi(&lua)
        });
    }

    let verdict = host.counters().hit_any(subject, Consistency::Cluster, &[limit], charge, unix_ms());
    if verdict.needs_name {
        counter.set_name(host.counters(), &key);
    }
    hit_results(host.counters(), (subject, limit), amount, &verdict).into_lua_multi(lua).map(Wait::Ready)
}

/// Returns whether a hit has counted, what is left, and the seconds until it will count.
fn hit_results(
    counters: &Counters,
    (subject, limit): (u64, AnyLimit),
    amount: u64,
    verdict: &Verdict,
) -> (bool, u64, u64) {
    let max = limit.max_requests();
    if verdict.admitted {
        return (true, max.saturating_sub(verdict.usage.iter().sum::<u64>() + amount), 0);
    }
    let counts = counters.window_counts(subject, Consistency::Cluster, limit.period, unix_ms());
    (false, 0, counts.wait_ms(max).div_ceil(1_000).max(1))
}

impl LuaCounter {
    fn subject(&self, counters: &Counters, key: &LuaString) -> u64 {
        counters.subject(self.id, Uuid::nil(), &key.as_bytes())
    }

    fn add(&self, counters: &Counters, key: &LuaString, amount: u64) {
        let subject = self.subject(counters, key);
        if counters.charge(subject, Consistency::Cluster, &[self.limit], Charge::spent(amount), unix_ms()) {
            self.set_name(counters, key);
        }
    }

    fn count(&self, counters: &Counters, key: &LuaString) -> u64 {
        counters.window_counts(self.subject(counters, key), Consistency::Cluster, self.limit.period, unix_ms()).usage()
    }

    fn set_name(&self, counters: &Counters, key: &LuaString) {
        counters.set_name(self.subject(counters, key), &[self.limit], || {
            let shown: String = key.to_string_lossy().chars().take(SHOWN_KEY_LEN).collect();
            CounterName {
                limit_by: "lua",
                identifier: format!("{:.64}:{shown}", self.name),
                route: None,
                service: None,
            }
        });
    }
}

impl UserData for LuaCounter {
    fn add_fields<F: UserDataFields<Self>>(fields: &mut F) {
        fields.add_field("hit", waiting("hit", hit));
    }

    fn add_methods<M: UserDataMethods<Self>>(methods: &mut M) {
        methods.add_method("add", |lua, counter, (of, by): (Value, Value)| {
            counter.add(host(lua)?.counters(), &key(lua, of)?, amount(&by)?);
            Ok(())
        });
        methods.add_method("count", |lua, counter, of: Value| Ok(counter.count(host(lua)?.counters(), &key(lua, of)?)));
    }
}
