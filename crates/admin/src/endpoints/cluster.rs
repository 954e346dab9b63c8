//! Endpoints that show the members of the cluster and their state, in tidegate's own format and in Kong's.
//!
//! Each response is built from a single `ClusterView`, so its parts are consistent.

use std::collections::BTreeMap;
use std::sync::Weak;

use futures_util::future::OptionFuture;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use serde_json::{Value, json};
use tidegate_access::secret_fields;
use tidegate_admin_http::query::{encode_offset, link};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::server::cross_site;
use tidegate_admin_http::typed;
use tidegate_base::problem_codes;
use tidegate_base::version::split_build;
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::peer_problems;
use tidegate_cluster::core::plugin_lists;
use tidegate_cluster::core::view::{Attendance, ClusterView, Member, MemberState, Reachability, SeedState};
use tidegate_entity::catalog::conflicts::{DanglingReference, KeyConflict};
use tidegate_entity::{Doc, Kind};
use tidegate_store::ledger::Ledger;
use tokio::time::Instant;
use uuid::Uuid;

use crate::access::identity::Identity;
use crate::answers::cluster::{ClusterCheck, ClusterReport, NodeProblem, PerNodeLimits, RemovalRefusal, ShownMember};
use crate::answers::conflicts::{ConflictReport, DeletedEntity, ShownConflict, ShownReference};
use crate::answers::counters::LimitMode;
use crate::answers::word::Word;
use crate::background::VIEWS;
use crate::endpoints::info::uuid_of_node;
use crate::endpoints::{missing_plugins, per_node_limits};
use crate::entities::AdminRequest;
use crate::handles::AdminHandles;
use crate::node_status;
use crate::rollouts::notice;

/// Number of entities whose references are checked under one lock of the catalog.
const SEARCHED_PER_LOCK: usize = 500;

const DEPRECATION: HeaderName = HeaderName::from_static("deprecation");

/// `GET /cluster`: the members of the cluster as this node sees them, and the problems of all of them.
pub(crate) fn show(handles: &AdminHandles) -> Reply {
    let attendance = node_status::attendance(handles);
    let has_mesh = attendance.view.has_mesh();
    typed::ok(ClusterReport {
        // Whoever may read the members also sees all rollouts.
        rollout: notice::running(handles, &Identity::Anonymous),
        per_node_limits: if has_mesh { per_node_limits::list(handles) } else { PerNodeLimits::default() },
        ..report_without_notes(handles, &attendance)
    })
}

/// `GET /cluster/check`: the result of `tidegate cluster status --check`, as a status that an uptime monitor understands.
pub(crate) async fn check(handles: &AdminHandles) -> Reply {
    let began = Instant::now();
    loop {
        let report = report_without_notes(handles, &node_status::attendance(handles));
        let Some(pause) = report.pause_of_check(began.elapsed()) else {
            let status = if report.passes_check() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            return reply::json(
                status,
                &ClusterCheck { message: message_of_check(&report), problems: report.problems },
            );
        };
        tokio::time::sleep(pause).await;
    }
}

/// Returns the summary, and names the nodes that are not alive. No problem names a node that is only suspect.
fn message_of_check(report: &ClusterReport) -> String {
    let is_absent = |node: &&ShownMember| node.state == MemberState::Suspect || node.state == MemberState::Dead;
    let absent = report.nodes.iter().filter(is_absent);
    absent.fold(report.summary(), |message, node| format!("{message}; {} is {}", node.node_id, node.state.as_str()))
}

/// Returns the report without the rollout and the limits per node, which are no problems.
fn report_without_notes(handles: &AdminHandles, attendance: &Attendance) -> ClusterReport {
    let view = &attendance.view;
    let published = handles.cluster.published(peer_problems::KEY);
    let problems = peer_problems::merge(view, problems(handles, attendance), &published);
    let databases = handles.cluster.database_relations();
    let groups = node_status::configuration_groups(&handles.ledger, &*handles.cluster, view);
    let shown = |member: &Member| ShownMember {
        configuration_hash: groups.as_ref().and_then(|groups| groups.digest_of(&member.node_id)).map(str::to_owned),
        ..node(member, attendance, databases.get(&member.node_id).copied())
    };
    ClusterReport {
        converged: view.converged,
        revision: view.vector.revision(),
        nodes: view.nodes.iter().map(shown).collect(),
        limits: LimitMode::new(attendance, &handles.cluster.stats().limits),
        problems: problems
            .into_iter()
            .map(|problem| NodeProblem { code: problem.code, message: problem.sentence, nodes: problem.nodes })
            .collect(),
        rollout: None,
        per_node_limits: PerNodeLimits::default(),
        cluster_id: view.cluster_id.clone(),
        me: view.me.clone(),
    }
}

/// Returns the problems that this node finds by itself, as (code, sentence).
pub(crate) fn problems(handles: &AdminHandles, attendance: &Attendance) -> Vec<(&'static str, String)> {
    let missing = missing_plugins::sentence(handles, &attendance.view);
    let missing = missing.map(|sentence| (problem_codes::PLUGIN_MISSING, sentence));
    let ignored = ignored_blocks(handles).map(|sentence| (problem_codes::BLOCKS_IGNORED, sentence));
    node_status::problems(&handles.ledger, attendance).into_iter().chain(missing).chain(ignored).collect()
}

/// Returns a sentence about the nodes that have the blocks, and cannot enforce them.
fn ignored_blocks(handles: &AdminHandles) -> Option<String> {
    if handles.ledger.read(|catalog| catalog.count(Kind::BLOCKS)) == 0 {
        return None;
    }
    let nodes = plugin_lists::lacking_blocks(&*handles.cluster)?;
    Some(format!("the earlier version on {nodes} admits blocked clients: upgrade these nodes"))
}

/// `DELETE /cluster/nodes/{node_id}`: removes a node that has ended from the list of members, on all nodes. The id may
/// also be the UUID that `GET /clustering/data-planes` shows, or the address of a seed that belongs to no member.
pub(crate) async fn remove(handles: &AdminHandles, key: &str) -> Reply {
    let attendance = handles.cluster.attendance();
    let seeds = attendance.seeds.into_iter().flatten().filter(|(_, state)| *state != SeedState::Member);
    let ids = attendance.view.nodes.into_iter().map(|member| member.node_id);
    let ids = ids.chain(handles.cluster.member_records().into_iter().map(|record| record.node_id));
    let ids = ids.chain(seeds.map(|(address, _)| address.to_string()));
    let mut ids = ids.chain(handles.cluster.removed().into_keys());
    let found = ids.find(|id| id == key || key.eq_ignore_ascii_case(&uuid_of_node(id).to_string()));
    let usage = handles.live.usage.get().and_then(Weak::upgrade);
    let has_usage = OptionFuture::from(usage.clone().map(|usage| usage.has_node(key.to_owned()))).await == Some(true);
    let Some(node_id) = found.or_else(|| (has_usage || is_named_by_weights(handles, key)).then(|| key.to_owned()))
    else {
        let message =
            format!("cannot remove the node '{key}': it is not a member; 'tidegate cluster status' lists them");
        return reply::json(StatusCode::NOT_FOUND, &RemovalRefusal { message, node_id: Some(key.to_owned()) });
    };
    let Err(state) = handles.cluster.remove(&node_id) else {
        tracing::info!(peer = node_id, "node removed from the cluster: requested by DELETE /cluster/nodes");
        OptionFuture::from(usage.map(|usage| usage.remove_node(node_id))).await;
        return reply::empty(StatusCode::NO_CONTENT);
    };
    let way_out = match state {
        MemberState::Suspect => "try again in some seconds, when it counts as dead",
        MemberState::Alive | MemberState::Dead | MemberState::Left => {
            "run 'tidegate cluster leave' on that node, or if it has just crashed, try again in 8 s"
        }
    };
    let message = format!("cannot remove the node '{node_id}': it is {}; {way_out}", state.name());
    reply::json(StatusCode::CONFLICT, &RemovalRefusal { message, node_id: Some(node_id) })
}

/// Whether the weights of strict limits name a node. They may do so long after the members have dropped it.
fn is_named_by_weights(handles: &AdminHandles, node_id: &str) -> bool {
    [(Kind::STRICT_WEIGHTS, "weights"), (Kind::AUTOMATIC_WEIGHTS, "nodes")].into_iter().any(|(kind, field)| {
        let entities: Vec<_> = handles.ledger.read(|catalog| catalog.all(kind).cloned().collect());
        entities.iter().any(|entity| entity.doc().get(field).is_some_and(|nodes| nodes.get(node_id).is_some()))
    })
}

/// `GET /cluster/conflicts`: entities that were written on different nodes at the same time and contradict each other:
/// unique keys that several entities claim, and references to deleted entities. They occur only with `database =
/// embedded`, where every node accepts writes. The search reads all documents, so it runs in the background.
pub(crate) async fn conflicts(handles: &AdminHandles) -> Reply {
    let ledger = handles.ledger.clone();
    let find = move || (ledger.read(|catalog| catalog.conflicts()), dangling_references(&ledger));
    let (conflicts, dangling) = match VIEWS.run(find).await {
        Ok(found) => found,
        Err(panic) => return reply::unexpected(&panic),
    };
    let conflict = |KeyConflict { kind, key, winner, losers }| ShownConflict {
        kind: kind.name,
        key: secret_fields::masked(kind, key, &handles.plugins),
        winner,
        losers,
    };
    let reference = |DanglingReference { kind, id, field, to_kind, to_id }| {
        let to = DeletedEntity { kind: to_kind, id: to_id };
        ShownReference { kind: kind.name, id, field, to }
    };
    typed::ok(ConflictReport {
        conflicts: conflicts.into_iter().map(conflict).collect(),
        dangling: dangling.into_iter().map(reference).collect(),
    })
}

/// As `Catalog::dangling`, with many brief locks. A long one would make a write wait, and all readers behind that write.
fn dangling_references(ledger: &Ledger) -> Vec<DanglingReference> {
    let mut found = Vec::new();
    let mut position = None;
    loop {
        position = ledger.read(|catalog| {
            let entities = catalog.after(position).take(SEARCHED_PER_LOCK);
            let last = entities.inspect(|entity| found.extend(catalog.dangling_of(entity))).last()?;
            Some((last.kind().name, last.id()))
        });
        if position.is_none() {
            return found;
        }
    }
}

/// `POST /cluster/leave`: the node drains, leaves the cluster and exits. Repeated requests have no further effect.
///
/// A body must have the member `node_id` with the node's id, or with the UUID that `GET /` shows. This prevents a request
/// that reaches the wrong node from stopping it. A browser must send this body.
pub(crate) fn leave(handles: &AdminHandles, headers: &HeaderMap, body: &Doc) -> Reply {
    let own_id = handles.cluster.view().me;
    match body.get("node_id").and_then(Value::as_str) {
        None if body.is_empty() && !cross_site::is_from_browser(headers) => {}
        None => {
            return reply::bad_request(
                "cannot leave the cluster: node_id is missing: send {\"node_id\": \"…\"} with the id of this node",
            );
        }
        Some(node_id) if node_id == own_id || node_id.eq_ignore_ascii_case(&uuid_of_node(&own_id).to_string()) => {}
        Some(node_id) => {
            let text =
                format!("cannot leave the cluster: node_id {node_id} is not this node: send the request to that node");
            return reply::bad_request(&text);
        }
    }
    tracing::info!("leaving the cluster: requested by POST /cluster/leave");
    handles.leave.cancel();
    reply::message(StatusCode::ACCEPTED, "this node drains, leaves the cluster and stops")
}

/// `GET /clustering/data-planes`: a page of the cluster's nodes, sorted by id, in Kong's format. In Kong only the
/// control plane responds. Tidegate has no control plane, so every node of a mesh responds and also lists itself.
pub(crate) fn data_planes(handles: &AdminHandles, request: &AdminRequest<'_>, now_s: i64) -> Reply {
    let (size, after) = match request.query.size().and_then(|size| Ok((size, request.query.offset::<[Uuid; 1]>()?))) {
        Ok(page) => page,
        Err(rejection) => return reply::rejected(rejection),
    };
    let view = node_status::attendance(handles).view;
    if !view.has_mesh() {
        return no_control_plane();
    }
    let planes: BTreeMap<Uuid, &Member> = planes(&view).map(|member| (uuid_of_node(&member.node_id), member)).collect();
    let mut rest = planes.into_iter().filter(|(id, _)| after.is_none_or(|[after]| *id > after));
    let page: Vec<(Uuid, &Member)> = rest.by_ref().take(size).collect();
    let last = page.last().map(|(id, _)| *id).filter(|_| rest.next().is_some());
    let next = last.map(|id| {
        let offset = encode_offset(&[id]);
        let next = link(request.path, &[("offset", Some(&offset)), ("size", request.query.first("size"))]);
        (offset, next)
    });
    reply::page(page.into_iter().map(|(id, member)| data_plane(id, member, now_s)).collect(), next)
}

/// `GET /clustering/status`: the same nodes as a map from id to node, in Kong's older, deprecated format.
pub(crate) fn status(handles: &AdminHandles, now_s: i64) -> Reply {
    let view = node_status::attendance(handles).view;
    if !view.has_mesh() {
        return no_control_plane();
    }
    let entry = |member: &Member| {
        json!({
            "config_hash": config_hash(member),
            "hostname": member.hostname,
            "ip": ip(member),
            "last_seen": last_seen_s(member, now_s),
        })
    };
    let nodes: BTreeMap<Uuid, Value> =
        planes(&view).map(|member| (uuid_of_node(&member.node_id), entry(member))).collect();
    let mut reply = reply::ok(&nodes);
    reply.headers_mut().insert(DEPRECATION, HeaderValue::from_static("true"));
    reply
}

fn node(member: &Member, attendance: &Attendance, database: Option<DatabaseRelation>) -> ShownMember {
    let is_me = member.node_id == attendance.view.me;
    let (version, build) = split_build(&member.version);
    let link_rtt_ms = member.rtt_ms.filter(|_| member.reachable != Reachability::Indirect);
    ShownMember {
        node_id: member.node_id.clone(),
        region: member.region.clone(),
        address: member.address.clone(),
        state: member.state.into(),
        incarnation: member.incarnation,
        version: version.to_owned(),
        build: build.map(str::to_owned),
        revision: member.revision,
        configuration_hash: None,
        rtt_ms: if is_me { Some(0.0) } else { link_rtt_ms.map(|rtt_ms| (rtt_ms * 10.0).round() / 10.0) },
        last_heard_ms: member.since_last_heard_ms,
        reachable: member.reachable.into(),
        broken_links: attendance.unlinked_peers(&member.node_id),
        draining: member.draining,
        database: database.map(Word::Known),
    }
}

/// Returns the nodes that are shown as data planes: all that have not left the cluster. Kong, in contrast, removes a
/// data plane after two weeks without contact.
fn planes(view: &ClusterView) -> impl Iterator<Item = &Member> {
    view.nodes.iter().filter(|member| member.state != MemberState::Left)
}

fn data_plane(id: Uuid, member: &Member, now_s: i64) -> Value {
    let seen_s = last_seen_s(member, now_s);
    json!({
        "id": id,
        "ip": ip(member),
        "hostname": member.hostname,
        "version": split_build(&member.version).0,
        "config_hash": config_hash(member),
        "last_seen": seen_s,
        "updated_at": seen_s,
        "sync_status": if member.state == MemberState::Alive { "normal" } else { "unknown" },
        "labels": { "region": member.region, "node_id": member.node_id },
        "cert_details": {},
        "rpc_capabilities": [],
    })
}

/// Returns an opaque text that is equal for nodes with the same configuration. It has 32 characters, as in Kong.
fn config_hash(member: &Member) -> String {
    format!("{:016x}{:016x}", member.revision.number, member.digest)
}

/// Returns the IP address of a node, without port and brackets.
fn ip(member: &Member) -> &str {
    let host = member.address.rsplit_once(':').map_or(member.address.as_str(), |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Returns the Unix time in seconds at which this node last received a frame from the member.
fn last_seen_s(member: &Member, now_s: i64) -> i64 {
    now_s.saturating_sub(i64::try_from(member.since_last_heard_ms / 1000).unwrap_or(i64::MAX))
}

/// Returns Kong's response for a node that is not a control plane. It is used if this node has no mesh.
fn no_control_plane() -> Reply {
    reply::bad_request(
        "this endpoint is only available when Kong is configured to run as Control Plane for the cluster",
    )
}
