//! `GET /usage/diagnosis`: why a client is refused. Collects its blocks, its expired keys, every counter that its
//! requests count in with its verdict, and its latest refusals on all nodes.

mod reasons;

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::future::{OptionFuture, join};
use serde_json::Value;
use tidegate_access::right::Right;
use tidegate_admin_http::reply::Reply;
use tidegate_admin_http::typed;
use tidegate_base::clock::unix_s;
use tidegate_base::order::Order;
use tidegate_base::problem_codes::{STRICT_RIGHTS_MISSING, STRICT_TABLE_FULL, STRICT_UNCONFIRMED, STRICT_WEIGHTS};
use tidegate_core::traffic::failures::FailureQuery;
use tidegate_core::traffic::requests::{ReportedRequest, RequestFilter};
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kinds::block::Block;
use tidegate_entity::syntax::path;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::answers::diagnosis::{ClientBlock, ClientDiagnosis, ClientRefusal, UnreadLimit};
use crate::answers::keys::KeySummary;
use crate::answers::traffic::FailureList;
use crate::answers::usage::CountingPlugin;
use crate::caller::Caller;
use crate::endpoints::key_lookup;
use crate::endpoints::usage::current_limits::counted_header;
use crate::endpoints::usage::diagnosis::reasons::Circumstances;
use crate::endpoints::usage::probe::{self, FoundMeter};
use crate::endpoints::usage::selection::{
    ClientIp, ConsumptionArguments, ConsumptionError, ConsumptionSelection, IDENTIFIERS, find_named,
};
use crate::endpoints::usage::senders::Sender;
use crate::endpoints::usage::team_limits::TeamLimits;
use crate::endpoints::usage::{list_of, own_counters};
use crate::entities::AdminRequest;
use crate::handles::AdminHandles;
use crate::handles::node_queries::OfClients;
use crate::kept_failures;

/// Maximum number of refusals, and of expired keys, in an answer.
const LISTED_MAX: usize = 10;

/// One request for a diagnosis.
struct Inquiry<'a> {
    handles: &'a AdminHandles,
    caller: &'a Caller,
    arguments: ConsumptionArguments,
    now_s: i64,
}

pub(crate) async fn respond(handles: &AdminHandles, caller: &Caller, request: AdminRequest<'_>) -> Reply {
    let diagnose = async {
        let arguments = ConsumptionArguments::new(&handles.ledger, request, None, &[])?;
        Inquiry { handles, caller, arguments, now_s: unix_s() }.diagnosis().await
    };
    diagnose.await.map_or_else(ConsumptionError::reply, typed::ok)
}

impl Inquiry<'_> {
    async fn diagnosis(&self) -> Result<ClientDiagnosis, ConsumptionError> {
        let Self { handles, caller, arguments, .. } = self;
        let team = TeamLimits::of(handles, caller, arguments)?;
        let is_stranger = team.as_ref().is_some_and(TeamLimits::is_stranger);
        let selection = handles.ledger.read(|catalog| arguments.select(&Draft::new(catalog, self.now_s)))?;
        let may_read_refusals = caller.identity.has(Right::TRAFFIC, false) && !is_stranger;
        let refused = OptionFuture::from(may_read_refusals.then(|| self.refusals(&selection)));
        let (own, refused) = join(own_counters(handles, caller, arguments), refused).await;
        let FailureList { data: refused, mut missing } =
            refused.unwrap_or(FailureList { data: Vec::new(), missing: Vec::new() });
        let latest = refused.first().map(|it| &it.event.item.request);

        let mut diagnosis = ClientDiagnosis::default();
        if !is_stranger {
            diagnosis.blocks =
                self.blocks(&selection, selection.ip.map(|ip| ip.address).or(latest.map(|it| it.client_ip)));
            diagnosis.expired_keys = selection.consumer.map(|id| self.expired_keys(id)).unwrap_or_default();
        }
        let (mut own, mut verdicts) = match own {
            Ok(own) => own,
            // A user whose requests are all refused has no counts.
            Err(ConsumptionError::Missing(_)) if latest.is_some() || !diagnosis.blocks.is_empty() => Default::default(),
            Err(error) => return Err(error),
        };
        diagnosis.data = std::mem::take(&mut own.data);
        missing.append(&mut own.missing);

        if !is_stranger {
            // The client is taken to be where its latest refused request came from and went to.
            let mut wide = ConsumptionSelection { is_wide: true, ..selection.clone() };
            if let Some(request) = latest
                && names_client(&selection)
            {
                wide.ip.get_or_insert(ClientIp { address: request.client_ip, prefix_length: None });
                let sent = request.uri.split('?').next().unwrap_or_default();
                wide.is_path_assumed = wide.path.is_none();
                wide.path.get_or_insert_with(|| path::normalise(sent.as_bytes()).into_owned());
            }
            let (shared, left_out) = self.other_meters(&selection, wide, team.as_ref()).await?;
            let (mut shared, mut of_shared) = list_of(handles, caller, team.as_ref(), shared, |_, _, _| Ok(())).await?;
            missing.append(&mut shared.missing);
            diagnosis.shared = shared.data;
            verdicts.append(&mut of_shared);
            diagnosis.left_out = left_out;
        }

        missing.order_by(String::cmp);
        missing.dedup();
        diagnosis.missing = missing;
        let route_name = |route| self.route_name(route);
        let around = Circumstances {
            has_credential: !selection.credentials.is_empty(),
            latest: latest.and_then(|request| self.place_of(request.route.as_deref()?)),
            removed: handles.cluster.removed().into_keys().collect(),
            why_absent: self.first_problem(&[STRICT_RIGHTS_MISSING, STRICT_WEIGHTS]),
            why_closed: self.first_problem(&[STRICT_UNCONFIRMED, STRICT_TABLE_FULL, STRICT_WEIGHTS]),
            route_name: &route_name,
        };
        diagnosis.refusals = refused.into_iter().map(|it| refusal(it.event.item, it.region)).collect();
        (diagnosis.reasons, diagnosis.notes) = reasons::of(&diagnosis, &verdicts, &around);
        Ok(diagnosis)
    }

    /// Returns the ids of the route with this name or id, and of its service.
    fn place_of(&self, route: &str) -> Option<(Uuid, Option<Uuid>)> {
        self.handles.ledger.read(|catalog| {
            let id = find_named(Kind::ROUTES, route, &Draft::new(catalog, self.now_s))?;
            Some((id, catalog.get(Kind::ROUTES, id)?.reference("service")))
        })
    }

    fn route_name(&self, id: Uuid) -> Option<String> {
        self.handles.ledger.read(|catalog| {
            let draft = Draft::new(catalog, self.now_s);
            let route = draft.get(Kind::ROUTES, id).filter(|route| self.caller.sees(route, &draft))?;
            Some(route.text_member("name").map_or_else(|| id.to_string(), String::from))
        })
    }

    /// Returns the sentence of the first of these problems that this node has, if the caller may read the status.
    fn first_problem(&self, codes: &[&str]) -> Option<String> {
        if !self.caller.identity.has(Right::CLUSTER, false) || self.caller.identity.scope().is_some() {
            return None;
        }
        let problems = self.handles.ledger.problems().list();
        let found = codes.iter().find_map(|wanted| problems.iter().find(|(code, _)| code == wanted));
        found.map(|(_, sentence)| sentence.clone())
    }

    async fn refusals(&self, selection: &ConsumptionSelection) -> FailureList {
        let text = |id: Option<Uuid>| id.map(|id| id.to_string());
        let filter = RequestFilter {
            route: text(selection.route),
            service: text(selection.service),
            consumer: text(selection.consumer.or(selection.credentials.first().copied())).or(selection.user.clone()),
            status: Some("4xx".to_owned()),
            ..RequestFilter::default()
        };
        // A header or a path selects no refusals, and those of other clients would mislead.
        if !names_client(selection) && (selection.path.is_some() || !selection.headers.is_empty()) {
            return FailureList { data: Vec::new(), missing: Vec::new() };
        }
        let ip = self.arguments.first("ip").map(str::to_owned);
        let wanted = OfClients { query: FailureQuery { filter, request_id: None, size: LISTED_MAX }, ip };
        kept_failures::collect(self.handles, self.caller, wanted, None).await
    }

    /// Returns the counters of `wide` that `own` does not own, and the limits whose counters neither can find.
    async fn other_meters(
        &self,
        own: &ConsumptionSelection,
        wide: ConsumptionSelection,
        team: Option<&TeamLimits<'_>>,
    ) -> Result<(Vec<FoundMeter>, Vec<UnreadLimit>), ConsumptionError> {
        let meters = match probe::search_selected(self.handles, wide.clone()).await {
            // The user has no counts, so nothing shows which limits it has.
            Err(ConsumptionError::Missing(_)) => Vec::new(),
            // A lookup that worked must not fail because the gateway has many other limits.
            Err(ConsumptionError::Invalid(_)) => {
                let plugin = CountingPlugin { name: "every shared limit".into(), ..CountingPlugin::default() };
                return Ok((Vec::new(), vec![UnreadLimit { plugin, needs: "service".to_owned() }]));
            }
            found => found?,
        };
        let mut shared = Vec::new();
        let mut left_out = Vec::new();
        let mut unread = HashSet::new();
        for found in meters.into_iter().filter(|found| team.is_none_or(|team| team.shows(found))) {
            let entity = self.handles.ledger.read(|catalog| catalog.get(Kind::PLUGINS, found.plugin_id).cloned());
            let doc = entity.map_or(Value::Null, |entity| entity.doc().into());
            // Without its header, a limit counts by the address, which is not where the client's requests count.
            let lacks_header = counted_header(&doc).is_some_and(|name| !wide.headers.contains_key(name));
            let is_of_user = wide.user.is_some() && found.meter.limit_by.contains(&"credential");
            match if lacks_header { Some("header") } else { wide.lack(&found.meter, found.sender == Sender::Guest) } {
                _ if is_of_user => {}
                None if found.sender != Sender::Unidentified && own.owns(&found.meter) => {}
                None => shared.push(found),
                Some(needs) if unread.insert(found.plugin_id) => {
                    let instance_name = doc["instance_name"].as_str().map(str::to_owned);
                    let mut plugin =
                        CountingPlugin { id: found.plugin_id, name: found.plugin_name, instance_name, condition: None };
                    if let Some(team) = team {
                        team.redact(&mut plugin);
                    }
                    left_out.push(UnreadLimit { plugin, needs: argument_for(needs).to_owned() });
                }
                Some(_) => {}
            }
        }
        Ok((shared, left_out))
    }

    fn blocks(&self, selection: &ConsumptionSelection, address: Option<IpAddr>) -> Vec<ClientBlock> {
        let snapshot = self.handles.live.load();
        let index = snapshot.as_ref().and_then(|snapshot| snapshot.directory.blocks());
        let of_address = index.zip(address).and_then(|(index, it)| index.of_address(it, self.now_s.unsigned_abs()));

        self.handles.ledger.read(|catalog| {
            let draft = Draft::new(catalog, self.now_s);
            let mut blocks = Vec::from_iter(of_address.and_then(|id| draft.get(Kind::BLOCKS, id)));
            blocks.extend(selection.consumer.iter().flat_map(|id| draft.children(Kind::BLOCKS, "consumer", *id)));
            if let Some(user) = &selection.user {
                let names_user = |block: &&Arc<Entity>| block.text_member("subject").is_some_and(|it| it == **user);
                let named = catalog.all(Kind::BLOCKS).filter(names_user);
                blocks.extend(named.filter_map(|block| draft.get(Kind::BLOCKS, block.id())));
            }
            blocks
                .iter()
                .filter(|block| self.caller.sees(block, &draft))
                .filter_map(|block| shown_block(block))
                .collect()
        })
    }

    fn expired_keys(&self, consumer: Uuid) -> Vec<KeySummary> {
        let mut keys: Vec<_> = self.handles.ledger.read(|catalog| {
            let with_expired = Draft::new(catalog, 0);
            let keys = with_expired.children(Kind::KEYAUTH_CREDENTIALS, "consumer", consumer);
            let seen = keys.iter().filter(|key| self.caller.sees(key, &with_expired));
            seen.filter_map(|key| key_lookup::summary(key, &with_expired, self.now_s))
                .filter(|key| key.expired)
                .collect()
        });
        keys.order_by_key(|key| std::cmp::Reverse(key.expires_at));
        keys.truncate(LISTED_MAX);
        keys
    }
}

/// Whether the nodes can tell the refusals of the selected client from others.
fn names_client(selection: &ConsumptionSelection) -> bool {
    selection.consumer.is_some()
        || selection.user.is_some()
        || !selection.credentials.is_empty()
        || selection.ip.is_some()
}

/// Returns the argument that gives an attribute of counters. Some, such as the group, follow from the consumer.
fn argument_for(attribute: &str) -> &str {
    if IDENTIFIERS.contains(&attribute) { attribute } else { "consumer" }
}

fn shown_block(entity: &Entity) -> Option<ClientBlock> {
    let Block { id, ip, expires_at, .. } = entity.read().ok()?;
    let reason = entity.text_member("reason").map(String::from);
    Some(ClientBlock { id, ip, reason, expires_at: expires_at.map(i64::unsigned_abs) })
}

fn refusal(ReportedRequest { request, cause }: ReportedRequest, region: String) -> ClientRefusal {
    let (plugin, plugin_id, reason) = cause.map(|it| (it.plugin, it.plugin_id, it.reason)).unwrap_or_default();
    ClientRefusal {
        time_ms: request.time_ms,
        region,
        status: request.status,
        method: request.method,
        uri: request.uri,
        client_ip: request.client_ip.to_string(),
        plugin,
        plugin_id,
        reason,
        request_id: request.request_id,
    }
}
