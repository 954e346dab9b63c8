//! What operators ask of `acme` through the Admin API. A request for an order is a mark in the record of the name, on
//! which the node whose turn it is acts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_base::clock::unix_s;
use tidegate_plugins::security::issuance::records::{CHALLENGE_PATH, NameRecord};
use tidegate_plugins::security::issuance::schedule::{LEASE_S, WantedName};
use tidegate_snapshot::acme::{AcmeOrders, NameReport, OrderRefusal};
use uuid::Uuid;

use crate::node::acme::authority::AuthorityClient;
use crate::node::acme::store::NotStored;
use crate::node::acme::task::AcmeTask;

/// Time for which a request waits for its certificate.
const ORDER_WAIT: Duration = Duration::from_secs(LEASE_S.unsigned_abs());

const NOT_ALLOWED: &str = "host is not included in plugin config.domains";

impl AcmeTask {
    /// Lets the Admin API use this task.
    pub(in crate::node) fn serve_admin(self: &Arc<Self>) {
        let _ = self.store.live.acme.orders.set(Arc::<Self>::downgrade(self));
    }
}

impl AcmeOrders for AcmeTask {
    fn report(self: Arc<Self>) -> BoxFuture<'static, Option<Arc<[NameReport]>>> {
        Box::pin(async move {
            self.survey().await;
            self.latest_report()
        })
    }

    fn latest_report(&self) -> Option<Arc<[NameReport]>> {
        let survey = self.surveys.borrow();
        survey.input.instance.as_ref().map(|_| Arc::clone(&survey.report))
    }

    fn order(self: Arc<Self>, name: String) -> BoxFuture<'static, Result<(), OrderRefusal>> {
        Box::pin(async move { request_order(&self, &name).await })
    }

    fn renew(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if let Err(NotStored(reason)) = request_renewals(&self).await {
                tracing::warn!(reason, "acme: cannot store the request to renew");
            }
        })
    }

    fn test_challenge(self: Arc<Self>, name: String) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move { test_challenge(&self, &name).await })
    }
}

async fn request_order(task: &AcmeTask, name: &str) -> Result<(), OrderRefusal> {
    let mut surveys = task.surveys.subscribe();
    let survey = task.survey().await;
    let instance = survey.input.instance.as_ref().filter(|instance| instance.config.allows(name));
    let config = &instance.ok_or_else(|| OrderRefusal::NotAllowed(NOT_ALLOWED.to_owned()))?.config;
    let own = survey.has_own_certificate(name).then_some("an SNI gives the host another certificate: delete it first");
    if let Some(reason) = config.obstacle.or(own) {
        return Err(OrderRefusal::NotAllowed(reason.to_owned()));
    }
    let before = WantedName { name: name.to_owned(), validity: None, record: task.store.record(name, config) };
    let wait_s = before.request_at_s(config).max(survey.paused_until_s) - unix_s();
    if wait_s > 0 {
        return Err(OrderRefusal::Failed(format!(
            "please try again in {wait_s} seconds for host {name} because of previous failure; this is configurable \
             with config.fail_backoff_minutes"
        )));
    }
    let attempts = before.record.attempts;
    if !survey.wanted.iter().any(|wanted| wanted.name == name && wanted.order_at_s(config) <= unix_s()) {
        let is_idle = |record: &NameRecord| record.attempts == attempts && record.claim.is_none();
        let requested = |record| is_idle(&record).then_some(NameRecord { is_requested: true, ..record });
        let stored = task.store.update((name, config), None, requested).await;
        stored.map_err(|NotStored(reason)| OrderRefusal::Failed(reason))?;
    }
    let deadline = tokio::time::Instant::now() + ORDER_WAIT;
    loop {
        let record = task.store.record(name, config);
        if record.attempts > attempts {
            task.survey().await;
            task.store.published().await;
            return record.failure.map_or(Ok(()), |failure| Err(OrderRefusal::Failed(failure.reason)));
        }
        if tokio::time::timeout_at(deadline, surveys.changed()).await.is_err() {
            return Err(OrderRefusal::Failed(
                "the order has not ended yet: GET /acme/names shows its state".to_owned(),
            ));
        }
    }
}

async fn request_renewals(task: &AcmeTask) -> Result<(), NotStored> {
    let survey = task.survey().await;
    let Some(instance) = &survey.input.instance else { return Ok(()) };
    for wanted in &survey.wanted {
        let Some((_, end_s)) = wanted.validity else { continue };
        let is_requested = end_s - unix_s() < instance.config.renew_threshold_s;
        let marked = |record: NameRecord| {
            let is_idle = record.attempts == wanted.record.attempts && record.claim.is_none();
            is_idle.then_some(NameRecord { advice: None, is_requested: is_requested || record.is_requested, ..record })
        };
        task.store.update((&wanted.name, &instance.config), None, marked).await?;
    }
    Ok(())
}

async fn test_challenge(task: &AcmeTask, name: &str) -> Result<(), String> {
    if !task.survey().await.input.instance.as_ref().is_some_and(|instance| instance.config.allows(name)) {
        return Err(NOT_ALLOWED.to_owned());
    }

    let token = Uuid::new_v4().simple().to_string();
    let answer = Uuid::new_v4().simple().to_string();
    task.store.put_challenge(&token, &answer).await.map_err(|NotStored(reason)| reason)?;
    let url = format!("http://{name}{CHALLENGE_PATH}{token}");
    let reply = AuthorityClient::new(Arc::clone(&task.outbound)).get(&url).await?;
    if reply.body == answer {
        return Ok(());
    }
    let status = reply.status.as_u16();
    Err(format!("unexpected response with status {status} from {url}: port 80 of the host must lead to the proxy"))
}
