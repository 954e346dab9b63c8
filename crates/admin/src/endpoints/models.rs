//! `GET /cluster/models`: tokens and cost of the calls to language models by consumer and model, over all nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, ReplyResult};
use tidegate_admin_http::time;
use tidegate_admin_http::typed;
use tidegate_base::clock::unix_s;
use tidegate_base::order::Order;
use tidegate_core::traffic::models::{HOURS_MAX, ModelTotals, ModelUse};
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use uuid::Uuid;

use crate::answers::models::{ConsumerRow, ModelFigures, ModelReport, ModelRow};
use crate::answers::shared::NamedEntity;
use crate::handles::node_queries::MODELS;
use crate::handles::{AdminHandles, node_answers};

/// Responds with the calls of the last `hours` hours of the clock. `size`: maximum number of rows in each list.
pub(crate) async fn show(handles: &AdminHandles, query: &QueryArguments) -> ReplyResult {
    let size = query.size()?;
    let hours = query.first("hours").map_or(Some(HOURS_MAX), |text| time::count(text, time::HOUR));
    let Some(hours) = hours.filter(|hours| (1..=HOURS_MAX).contains(hours)) else {
        return Ok(reply::bad_request(&format!("hours must be a number from 1 to {HOURS_MAX}")));
    };
    let (answers, missing) = node_answers::collect(handles, MODELS, hours, handles.queries.models(hours)).await;
    let uses = answers.into_iter().flat_map(|answer| answer.response);
    let mut total = ModelTotals::default();
    let mut models = BTreeMap::<(String, String), ModelTotals>::new();
    let mut consumers = BTreeMap::<(Option<Uuid>, String, String), ModelTotals>::new();
    for ModelUse { consumer, provider, model, totals } in uses {
        total.add(&totals);
        models.entry((provider.clone(), model.clone())).or_default().add(&totals);
        consumers.entry((consumer, provider, model)).or_default().add(&totals);
    }
    let models = ranked(models, size).map(|((provider, model), usage)| ModelRow { provider, model, usage }).collect();
    let consumers = ranked(consumers, size).map(|((consumer, provider, model), usage)| ConsumerRow {
        row: ModelRow { provider, model, usage },
        consumer: consumer.map(|id| NamedEntity { id, name: name(handles, id) }),
    });
    let total = figures(&total);
    let consumers = consumers.collect();
    Ok(typed::ok(ModelReport { hours, total, models, consumers, missing }))
}

/// Returns the `size` sums with the highest cost, and among equal ones those with the most tokens.
fn ranked<K>(sums: BTreeMap<K, ModelTotals>, size: usize) -> impl Iterator<Item = (K, ModelFigures)> {
    let mut sums: Vec<_> = sums.into_iter().collect();
    // The bits of floats that are not negative have the same order as their values.
    sums.order_by_key(|(_, totals)| Reverse((totals.cost.to_bits(), totals.tokens.total())));
    sums.into_iter().take(size).map(|(key, totals)| (key, figures(&totals)))
}

fn figures(totals: &ModelTotals) -> ModelFigures {
    ModelFigures {
        requests: totals.requests,
        prompt_tokens: totals.tokens.prompt,
        completion_tokens: totals.tokens.completion,
        cached_tokens: totals.tokens.cached,
        cache_write_tokens: totals.tokens.cache_written,
        reasoning_tokens: totals.tokens.reasoning,
        cost: totals.cost,
    }
}

/// Returns the `username` of a consumer, or else its `custom_id`; `None` if it was deleted.
fn name(handles: &AdminHandles, id: Uuid) -> Option<String> {
    let consumer = handles.ledger.read(|catalog| Draft::new(catalog, unix_s()).get(Kind::CONSUMERS, id))?;
    ["username", "custom_id"].into_iter().find_map(|field| Some(consumer.doc().get(field)?.as_str()?.to_owned()))
}
