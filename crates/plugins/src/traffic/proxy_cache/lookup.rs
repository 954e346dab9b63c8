//! The phase `access`: serves a stored response, waits for the fill of another request, or prepares its own.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};
use tidegate_core::plugin::cache_fill::EarlierFill;
use tidegate_core::plugin::diversion::Diversion;
use tidegate_core::plugin::exchange::body_members::MemberEdits;
use tidegate_core::plugin::tools::response_cache::CacheContent;
use tidegate_core::plugin::tools::response_cache::fills::{FillGuard, FillTurn, FillWatch};
use tidegate_core::plugin::tools::response_cache::key::CacheKey;
use tidegate_core::plugin::tools::response_cache::outlook::FillOutlook;
use tidegate_core::plugin::tools::response_cache::statistics::{BypassReason, CacheResult};
use tidegate_core::plugin::{Exchange, PluginResponse, Resume, Step};
use tokio::time::{Instant, timeout};

use crate::traffic::proxy_cache::directives::CacheDirectives;
use crate::traffic::proxy_cache::freshness::{FoundResponse, Usability};
use crate::traffic::proxy_cache::hit::{self, RANGE_HEADER};
use crate::traffic::proxy_cache::key_rules::{RequestKeys, is_fully_known, variant};
use crate::traffic::proxy_cache::patience::{Patience, WAIT_STEP};
use crate::traffic::proxy_cache::pending::{FillKeys, PendingResponse, for_all_users};
use crate::traffic::proxy_cache::request_class::class_of;
use crate::traffic::proxy_cache::rules::CacheRules;
use crate::traffic::proxy_cache::validators::ClientCopy;
use crate::traffic::proxy_cache::{fill, signatures};

/// One request that may get a stored response.
struct CacheLookup {
    keys: RequestKeys,
    directives: CacheDirectives,
    patience: Patience,
}

/// What the cache has for a request.
struct SearchResult {
    fill_keys: FillKeys,
    found: Option<FoundResponse>,
    usability: Usability,
}

pub(super) fn begin(rules: &Arc<CacheRules>, exchange: &mut Exchange<'_>) -> Step {
    let directives = rules.request_directives(exchange.request.fields());
    let checked = check(rules, exchange, &directives);
    if let Err(reason) = &checked {
        rules.cache.statistics().count_reason(reason);
        // The response to `no-cache` replaces the stored one, so that its client does not get that again.
        if *reason != BypassReason::RequestDirective || directives.no_store {
            rules.cache.statistics().count(CacheResult::Bypass);
            rules.announce(exchange, CacheResult::Bypass, None);
            return Step::Continue;
        }
    }

    let lookup = CacheLookup { keys: rules.key.keys(exchange), directives, patience: Patience::default() };
    match checked {
        Ok(()) => lookup.run(rules, exchange),
        Err(_) => lookup.fetch(rules, exchange, lookup.search(rules, exchange), None),
    }
}

fn check(rules: &CacheRules, exchange: &Exchange<'_>, directives: &CacheDirectives) -> Result<(), BypassReason> {
    // A diverted body is stored after the filters of earlier plugins, which would edit it a second time.
    let is_edited_twice = exchange.extensions.find::<Diversion>().is_some()
        && exchange.extensions.find::<MemberEdits>().is_some_and(MemberEdits::changes_response);
    match rules.check_request(&exchange.request.method, exchange.request.fields(), directives) {
        Err(BypassReason::Method) => Err(BypassReason::Method),
        _ if is_edited_twice => Err(BypassReason::OtherPlugin),
        _ if !is_fully_known(exchange) => Err(BypassReason::RequestBody),
        checked => checked,
    }
}

impl CacheLookup {
    fn run(self, rules: &Arc<CacheRules>, exchange: &mut Exchange<'_>) -> Step {
        let search = self.search(rules, exchange);
        if let Some(found) = search.needing_no_fill() {
            return serve(rules, exchange, found);
        }

        let may_fill = exchange.request.method != Method::HEAD
            && exchange.header_bytes(&RANGE_HEADER).next().is_none()
            && !self.directives.only_if_cached;
        let class = class_of(exchange);
        let outlook = search.outlook(rules, class, exchange.now_s);
        // The response to signed conditions may be a 304, which fills nothing.
        let is_shared = may_fill
            && outlook != FillOutlook::NotReusable
            && !rules.awaits_replicas(exchange)
            && !signatures::covers_conditions(exchange);
        let turn = if is_shared { self.join(rules, &search, class, exchange.now_s) } else { FillTurn::Pass };
        let usable = search.found.as_ref().filter(|found| {
            // A service that does not respond has failed, too.
            let is_failing = self.patience.has_met_delay || self.patience.setbacks > 0;
            search.usability == Usability::StaleWhileRefreshed
                || (is_failing && found.replaces_errors(rules, exchange.now_ms))
        });
        let may_wait =
            self.patience.may_wait(outlook) && search.found.as_ref().is_none_or(|found| found.was_reusable(rules));
        match (turn, usable) {
            (FillTurn::Fill(mut guard), _) => {
                // A fill on another worker may have ended since the search.
                let search = self.search(rules, exchange);
                if let Some(found) = search.needing_no_fill() {
                    return serve(rules, exchange, found);
                }
                let earlier = guard.earlier.take();
                let step = self.fetch(rules, exchange, search, Some(guard));
                if let Some(watch) = earlier {
                    exchange.extensions.insert(self.race(Arc::clone(rules), watch, exchange.now_ms));
                }
                step
            }
            (FillTurn::Pass, _) if may_fill => self.fetch(rules, exchange, search, None),
            (_, Some(found)) => serve(rules, exchange, found),
            (FillTurn::Wait(watch), None) if may_wait => self.wait(Arc::clone(rules), watch),
            _ if self.directives.only_if_cached => {
                let status = StatusCode::GATEWAY_TIMEOUT;
                Step::Respond(PluginResponse::Exit { status, headers: Vec::new(), body: Bytes::new() })
            }
            _ => self.fetch(rules, exchange, search, None),
        }
    }

    /// Joins the fill of all users while the response may be public, and else that of this user.
    fn join(&self, rules: &CacheRules, search: &SearchResult, class: CacheKey, now_s: u64) -> FillTurn {
        let keys = search.fill_keys;
        let fills = rules.cache.fills();
        if self.patience.has_met_stream {
            keys.all().for_each(|key| fills.begin_passing(key, now_s));
            rules.cache.classes().note(class, false, now_s);
        }
        // Unless the last response was public, the request of another user is worth only a short wait.
        let may_be_public = || search.outlook(rules, for_all_users(class), now_s) != FillOutlook::NotReusable;
        let may_share = search.found.is_some() || !self.patience.has_met_delay;
        match keys.shared().filter(|_| may_share && may_be_public()).map(|key| fills.join(key, now_s)) {
            None | Some(FillTurn::Pass) => fills.join(keys.own, now_s),
            Some(turn) => turn,
        }
    }

    fn wait(mut self, rules: Arc<CacheRules>, mut watch: FillWatch) -> Step {
        Step::Wait(Box::pin(async move {
            let began = Instant::now();
            let _ = timeout(WAIT_STEP, watch.ended()).await;
            let resume: Resume = Box::new(move |exchange| {
                self.patience.note(watch.progress(), began.elapsed(), exchange.now_s);
                self.run(&rules, exchange)
            });
            resume
        }))
    }

    /// Searches again when the fill ends that this request repeats.
    fn race(self, rules: Arc<CacheRules>, mut watch: FillWatch, now_ms: u64) -> EarlierFill {
        EarlierFill(Box::pin(async move {
            let began = Instant::now();
            watch.ended().await;
            let resume: Resume = Box::new(move |exchange| {
                exchange.now_ms = now_ms + began.elapsed().as_millis() as u64;
                exchange.now_s = exchange.now_ms / 1_000;
                let search = self.search(&rules, exchange);
                search.needing_no_fill().map_or(Step::Continue, |found| serve(&rules, exchange, found))
            });
            resume
        }))
    }

    /// Lets the request go to the service.
    fn fetch(
        &self,
        rules: &Arc<CacheRules>,
        exchange: &mut Exchange<'_>,
        search: SearchResult,
        guard: Option<FillGuard>,
    ) -> Step {
        let mut pending = PendingResponse::new(rules, exchange, self.keys, search.fill_keys);
        pending.result = match search.found {
            _ if self.directives.no_cache => CacheResult::Bypass,
            Some(_) => CacheResult::Refresh,
            None => CacheResult::Miss,
        };
        pending.outlook = search.outlook(rules, pending.class, exchange.now_s);
        pending.old = search.found;
        pending.guard = guard;
        pending.follows_setback = self.patience.setbacks > 0;
        fill::begin(pending, exchange, search.usability);
        Step::Continue
    }

    /// Finds the response that is stored for this user, or else a public one.
    fn search(&self, rules: &CacheRules, exchange: &Exchange<'_>) -> SearchResult {
        let (own, mut found) = find(rules, self.keys.own, exchange);
        let mut fill_keys = FillKeys { own, public: None };
        let is_fresh = |found: &FoundResponse| found.is_fresh(rules, exchange.now_ms);
        if self.keys.own != self.keys.public && !found.as_ref().is_some_and(is_fresh) {
            let (public, of_all) = find(rules, self.keys.public, exchange);
            let of_all = of_all.filter(|found| found.entry.notes.is_public);
            fill_keys.public = (found.is_none() || of_all.is_some()).then_some(public);
            found = of_all.or(found);
        }

        let usability = found.as_ref().map(|found| found.usability(rules, &self.directives, exchange.now_ms));
        SearchResult { fill_keys, found, usability: usability.unwrap_or(Usability::TooOld) }
    }
}

impl SearchResult {
    /// A stale response for the same key says more than those of the class.
    fn outlook(&self, rules: &CacheRules, class: CacheKey, now_s: u64) -> FillOutlook {
        if self.found.is_some() { FillOutlook::Reusable } else { rules.cache.classes().outlook(class, now_s) }
    }

    fn needing_no_fill(&self) -> Option<&FoundResponse> {
        self.found.as_ref().filter(|_| matches!(self.usability, Usability::Fresh | Usability::Stale))
    }
}

fn serve(rules: &CacheRules, exchange: &mut Exchange<'_>, found: &FoundResponse) -> Step {
    let copy = ClientCopy::of(exchange);
    Step::Respond(hit::serve(rules, exchange, found, copy.as_ref()))
}

/// Returns the key of the response for a request, which includes the headers in `Vary`, and the stored response.
fn find(rules: &CacheRules, mut key: CacheKey, exchange: &Exchange<'_>) -> (CacheKey, Option<FoundResponse>) {
    let mut entry = rules.cache.entry(key, exchange.now_s);
    if let Some(CacheContent::Variants(names)) = entry.as_ref().map(|entry| &entry.content) {
        key = variant(key, names, exchange);
        entry = rules.cache.entry(key, exchange.now_s);
    }

    let found = entry.and_then(|entry| Some(FoundResponse { key, response: Arc::clone(entry.response()?), entry }));
    let keeps_stale = rules.obeys_directives || rules.storage_ttl_s.is_some();
    (key, found.filter(|found| keeps_stale || found.is_fresh(rules, exchange.now_ms)))
}
