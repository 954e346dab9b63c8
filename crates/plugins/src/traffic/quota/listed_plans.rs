//! Lists the plan of each consumer, so that a period has statements also for those who have sent no request.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use tidegate_base::order::Order;
use tidegate_core::plugin::chain::selection::InstanceSelection;
use tidegate_core::plugin::directory::Directory;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_counters::counter::Counters;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, PlanCustomer};
use tidegate_entity::Entity;
use tidegate_plugin_kit::limiting::strict::namespace_id;
use tidegate_plugin_kit::limiting::subject::consumer_identifier;
use uuid::Uuid;

use crate::traffic::quota::plan::{QUOTAS, QuotaPlan};

/// The different ways in which the routes of one configuration select an instance of `quota`.
pub struct ListedPlans(Vec<InstanceSelection>);

/// One limit that a consumer has on some route.
struct ListedLimit<'a> {
    is_additional: bool,
    /// Whether its instance is that of the consumer or of one of its groups.
    is_personal: bool,
    included: u64,
    plan: Option<&'a str>,
    period: LimitPeriod,
}

impl ListedPlans {
    /// `selections` has, for each route, the instances of `quota` that can apply.
    pub fn of(selections: impl Iterator<Item = InstanceSelection>) -> Self {
        Self(distinct(selections).collect())
    }

    /// Passes on the limits of a day and longer at a Unix time in seconds. Routes may have different limits on one
    /// counter: those of the consumer and its groups come first, and among these the greatest. Additional ones come last.
    pub fn list(
        &self,
        directory: &Directory,
        counters: &Counters,
        unix_s: u64,
        visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms),
    ) {
        self.list_consumers(directory.consumer_entities(), directory, counters, unix_s, visit);
    }

    /// As `list`, for some consumers of the directory.
    pub fn list_consumers<'a>(
        &self,
        consumers: impl Iterator<Item = &'a Arc<Entity>>,
        directory: &Directory,
        counters: &Counters,
        unix_s: u64,
        visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms),
    ) {
        let mut limits = Vec::new();
        for consumer in consumers {
            for selection in &self.0 {
                add_limits(&mut limits, selection, directory, counters, consumer, unix_s);
            }
            limits.order_by_key(|limit| Reverse((!limit.is_additional, limit.is_personal, limit.included, limit.plan)));

            // As `Principal::custom_id`, by which requests are recorded.
            let custom_id = consumer.text_member("custom_id").filter(|text| utf8_value(&**text).is_ok());
            let username = consumer.text_member("username");
            let customer =
                PlanCustomer { id: consumer.id(), username: username.as_deref(), custom_id: custom_id.as_deref() };
            for ListedLimit { period, plan, included, .. } in limits.drain(..) {
                visit(customer, LimitTerms::new(period, plan, included));
            }
        }
    }

    /// Returns the subject of a customer's counter for the limits with this name.
    pub fn subject(counters: &Counters, customer: Uuid, limit_name: &str) -> u64 {
        let payer = counters.subject(QUOTAS, Uuid::nil(), &consumer_identifier(customer));
        payer ^ namespace_id(Some(limit_name), Uuid::nil()).as_u64_pair().0
    }
}

fn add_limits<'a>(
    limits: &mut Vec<ListedLimit<'a>>,
    selection: &InstanceSelection,
    directory: &'a Directory,
    counters: &Counters,
    consumer: &Arc<Entity>,
    unix_s: u64,
) {
    let Some(quota) = selected(selection, consumer.id(), directory) else { return };
    let is_personal = selection.select_for(None, &directory.groups).is_none_or(|general| general.id != quota.id);
    let groups = directory.groups.find(consumer.id(), true).map_or(&[][..], |list| list.consumer_groups());
    let group = groups.iter().find(|(_, id)| Some(*id) == quota.group);
    let plan = group.map(|(name, _)| &**name);

    for limit in quota.limits.iter().filter(|limit| LimitPeriod::has_statements(limit.template.period)) {
        let period = quota.period_of(limit, counters, Some(consumer), unix_s);
        limits.push(ListedLimit {
            is_additional: quota.is_additional,
            is_personal,
            included: limit.template.limit,
            plan,
            period,
        });
    }
}

fn selected(selection: &InstanceSelection, consumer: Uuid, directory: &Directory) -> Option<Arc<QuotaPlan>> {
    selection.select_for(Some(consumer), &directory.groups)?.plugin.state()?.downcast().ok()
}

/// Leaves out the selections that equal an earlier one.
pub(super) fn distinct(selections: impl Iterator<Item = InstanceSelection>) -> impl Iterator<Item = InstanceSelection> {
    let mut by_default = HashMap::<_, Vec<InstanceSelection>>::new();
    for selection in selections {
        let similar = by_default.entry(selection.select(None).map(|instance| instance.id)).or_default();
        if !similar.contains(&selection) {
            similar.push(selection);
        }
    }
    by_default.into_values().flatten()
}
