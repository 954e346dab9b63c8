//! Runs the check of a request, and refuses it or only notes that it would.

use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, ORIGIN};
use tidegate_base::turns::request_threads::{LONG_WORK, SHORT_WORK, WorkError};
use tidegate_core::plugin::chain::held_counts::HeldCounts;
use tidegate_core::plugin::exchange::body_demand::{BodyDemand, BodyOutcome, BodyPurpose};
use tidegate_core::plugin::exchange::body_members::{MemberUse, MembersRead, RestrictedNames};
use tidegate_core::plugin::exchange::validation_note::ValidationNote;
use tidegate_core::plugin::{BuildContext, Exchange, Plugin, Step};
use tidegate_counters::counter::{CounterName, ShadowedOperation};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::NOTIFY_ONLY;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_entity::syntax::path_readings::request_path;
use tidegate_plugin_kit::decode::body::forwarded_body;
use tidegate_plugin_kit::limiting::subject::{Ipv6Prefix, LimitBy};
use tidegate_plugin_kit::steps::{refuse, refuse_overloaded, wait_then};
use uuid::Uuid;

use crate::api::reader::{CompiledApi, FoundOperation};
use crate::request::check::{check, is_outline_enough};
use crate::request::form_outline::FormOutline;
use crate::request::input::{BodyInput, RequestInput};
use crate::request::rejection::{Rejection, RejectionKind};
use crate::request::rules::{CheckOptions, ParameterPlace, RequestRules};
use crate::schema::work::{CheckEffort, TooCostly};

/// Maximum number of errors in a rejection, by default and with `collect_all_errors`.
pub(super) const DETAILS_MAX: usize = 5;
pub(super) const ALL_DETAILS_MAX: usize = 50;

/// An instance of either plugin.
pub(super) struct ValidationPlugin(pub Arc<RequestValidation>);

pub(super) struct RequestValidation {
    id: Uuid,
    /// With its label.
    name: String,
    source: RuleSource,
    options: CheckOptions,
    /// Whether a refusal has the details.
    is_verbose: bool,
    /// Whether invalid requests pass.
    only_notifies: bool,
}

pub(super) enum RuleSource {
    Document(Arc<CompiledApi>),
    Route(Arc<RequestRules>),
}

/// A check has found no background thread in time.
struct Overdue;

impl Plugin for ValidationPlugin {
    fn may_refuse(&self) -> bool {
        !self.0.only_notifies
    }

    fn is_shadow(&self) -> bool {
        self.0.only_notifies
    }

    fn set_label(&mut self, label: &str) {
        if let Some(validation) = Arc::get_mut(&mut self.0) {
            validation.name = format!("{}.{label}", validation.name);
        }
    }

    fn reads_request_map(&self) -> bool {
        self.0.options.other_headers.is_some()
    }

    fn member_use(&self) -> MemberUse {
        if self.0.only_notifies { MemberUse::None } else { MemberUse::RestrictsRequest(RestrictedNames::default()) }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let validation = &self.0;
        // A browser sends it without the headers and the body of the request that it asks about.
        if is_preflight(exchange) {
            return Step::Continue;
        }
        let found = match validation.source.find(exchange) {
            Ok(found) => found,
            Err(rejection) => return validation.conclude(exchange, None, &rejection),
        };
        if !validation.only_notifies {
            exchange.extensions.insert(MembersRead);
        }

        // The body is asked for only now, so that no client can make the node hold one before its login and limits.
        let input = RequestInput::of(exchange, validation.source.rules(), found, &validation.options);
        let is_unread = forwarded_body(exchange).is_none() && exchange.details.may_have_body();
        match input.body.wanted_bytes() {
            Some(bytes_max) if is_unread => match input.body.outline() {
                Some(outline) => validation.scan_form(exchange, input, bytes_max, outline),
                None => validation.load_body(exchange, input, bytes_max),
            },
            _ => validation.check(exchange, input),
        }
    }
}

/// The ways to the body.
impl RequestValidation {
    /// Checks a form by its outline if that is enough, and else loads the form.
    fn scan_form(
        self: &Arc<Self>,
        exchange: &mut Exchange<'_>,
        mut input: RequestInput,
        bytes_max: usize,
        outline: FormOutline,
    ) -> Step {
        let outline = Rc::new(RefCell::new(outline));
        let growing = Rc::clone(&outline);
        let scanner = Box::new(move |piece: &[u8]| growing.borrow_mut().push(piece));
        let scanned = BodyDemand::make_for(exchange.extensions, bytes_max, BodyPurpose::Scan(scanner));

        let validation = Arc::clone(self);
        wait_then(scanned, move |exchange, outcome| {
            if outcome == BodyOutcome::Scanned
                && let Some((content, gaps)) = outline.borrow_mut().finish()
                && is_outline_enough(validation.source.rules(), &input, &content, &gaps)
            {
                input.body.content = Some(content.into());
                input.body.gaps = gaps;
            } else if exchange.body.is_none() {
                return validation.load_body(exchange, input, bytes_max);
            }
            validation.check(exchange, input)
        })
    }

    fn load_body(self: &Arc<Self>, exchange: &mut Exchange<'_>, mut input: RequestInput, bytes_max: usize) -> Step {
        // Watching must not make a request wait for memory.
        let purpose = if self.only_notifies { BodyPurpose::LoadIfRoom } else { BodyPurpose::Load };
        let loaded = BodyDemand::make_for(exchange.extensions, bytes_max, purpose);

        let validation = Arc::clone(self);
        wait_then(loaded, move |exchange, outcome| {
            if outcome == BodyOutcome::NoRoom {
                let note = format!("{} has not checked the body, because the node lacks memory", validation.name);
                exchange.extensions.insert(ValidationNote::Passed(note));
                input.body = BodyInput::default();
            }
            validation.check(exchange, input)
        })
    }
}

impl RequestValidation {
    pub(super) fn new(build: &BuildContext<'_>, name: &str, source: RuleSource, options: CheckOptions) -> Self {
        let is_on = |field: &str| build.config.get(field).is_some_and(|value| value == true);
        let (is_verbose, only_notifies) = (is_on("verbose_response"), is_on(NOTIFY_ONLY));
        Self { id: build.id, name: name.to_owned(), source, options, is_verbose, only_notifies }
    }

    fn check(self: &Arc<Self>, exchange: &mut Exchange<'_>, mut input: RequestInput) -> Step {
        let operation = Some(input.operation);
        let is_bodiless = || !exchange.details.may_have_body();
        if input.body.content.is_none() {
            input.body.content = forwarded_body(exchange).cloned().or_else(|| is_bodiless().then(Bytes::new));
        }
        match self.verdict(&input, CheckEffort::Brief) {
            Ok(None) => return Step::Continue,
            Ok(Some(rejection)) => return self.conclude(exchange, operation, &rejection),
            Err(TooCostly) => {}
        }

        let validation = Arc::clone(self);
        let checked = Arc::clone(self).check_in_background(exchange.client_ip, input);
        wait_then(checked, move |exchange, verdict| match verdict {
            Ok(None) => Step::Continue,
            Ok(Some(rejection)) => {
                if !validation.only_notifies {
                    HeldCounts::count_costly_refusal(exchange);
                }
                validation.conclude(exchange, operation, &rejection)
            }
            Err(Overdue) => validation.conclude_overdue(exchange),
        })
    }

    /// Returns why the request is invalid; `None` if it is valid.
    fn verdict(&self, input: &RequestInput, effort: CheckEffort) -> Result<Option<Rejection>, TooCostly> {
        match check(self.source.rules(), input, &self.options, effort)? {
            // Even the first reason has cost too much, but a greater effort may find it.
            Some(rejection) if rejection.details.is_empty() && effort != CheckEffort::Thorough => Err(TooCostly),
            verdict => Ok(verdict),
        }
    }

    /// Tries a thread for short work first, so that a short check waits for no long one.
    async fn check_in_background(
        self: Arc<Self>,
        client: IpAddr,
        input: RequestInput,
    ) -> Result<Option<Rejection>, Overdue> {
        let input = Arc::new(input);
        for (threads, effort) in [(&SHORT_WORK, CheckEffort::Moderate), (&LONG_WORK, CheckEffort::Thorough)] {
            let validation = Arc::clone(&self);
            let input = Arc::clone(&input);
            match threads.run(client, move || validation.verdict(&input, effort)).await {
                Ok(Ok(verdict)) => return Ok(verdict),
                Ok(Err(TooCostly)) | Err(WorkError::Panicked) => {}
                Err(WorkError::Overdue) => return Err(Overdue),
            }
        }
        Ok(Some(Rejection::new(RejectionKind::TooLarge, "its validation would take too long")))
    }

    #[cold]
    fn conclude_overdue(&self, exchange: &mut Exchange<'_>) -> Step {
        let reason = format!("{} has not checked the request, because the node lacks CPU time", self.name);
        if self.only_notifies {
            exchange.extensions.insert(ValidationNote::Passed(reason));
            return Step::Continue;
        }
        exchange.extensions.insert(ValidationNote::Refused(reason));
        refuse_overloaded()
    }

    /// `operation`: its position, if the request has one.
    #[cold]
    fn conclude(&self, exchange: &mut Exchange<'_>, operation: Option<usize>, rejection: &Rejection) -> Step {
        let reason = rejection.to_string();
        if !self.only_notifies {
            let message = if self.is_verbose { reason.clone() } else { rejection.kind.summary().to_owned() };
            exchange.extensions.insert(ValidationNote::Refused(reason));
            return refuse(rejection.kind.status(), message);
        }

        let operation = self.source.label(exchange, operation);
        exchange.extensions.insert(ValidationNote::Passed(format!("{} would refuse {operation}: {reason}", self.name)));
        // Clients without a login are one subject, because each address would be a series of the metric.
        let is_known = exchange.consumer.is_some() || exchange.credential.is_some();
        let client = is_known.then(|| LimitBy::Consumer.identifier_with(exchange, Ipv6Prefix::default()));
        let identifier = [client.as_deref().unwrap_or_default(), operation.as_bytes()].concat();
        let subject = exchange.counters.subject(self.id, Uuid::nil(), &identifier);
        let name = || {
            let known = is_known.then(|| LimitBy::Consumer.display_name_with(exchange, Ipv6Prefix::default()));
            let (limit_by, identifier) = known.unwrap_or(("anonymous", String::new()));
            CounterName { limit_by, identifier, route: None, service: None }
        };
        let invalid = Some(ShadowedOperation::new(operation, &shorten(&reason)));
        exchange.counters.shadow().record_with(self.id, subject, exchange.now_ms, name, invalid);
        Step::Continue
    }
}

impl RuleSource {
    fn rules(&self) -> &RequestRules {
        match self {
            Self::Document(api) => &api.rules,
            Self::Route(rules) => rules,
        }
    }

    fn find(&self, exchange: &Exchange<'_>) -> Result<FoundOperation, Rejection> {
        let api = match self {
            Self::Document(api) => api,
            Self::Route(rules) => return Ok((0, captured_values(exchange, rules))),
        };
        // The path that the service gets comes first, because that selects the code which runs.
        let forwarded = exchange.request_edits.path.clone().or_else(|| exchange.details.upstream_path());
        if let Some(forwarded) = forwarded.filter(|forwarded| forwarded != exchange.path)
            && let Some(found) = api.find(exchange.method(), &request_path(&forwarded))?
        {
            return Ok(found);
        }
        let unknown = || Rejection::new(RejectionKind::Operation, "the document does not have this method and path");
        api.find(exchange.method(), exchange.path)?.ok_or_else(unknown)
    }

    /// Returns the name of an operation for operators.
    fn label(&self, exchange: &Exchange<'_>, operation: Option<usize>) -> Arc<str> {
        match (self, operation) {
            (Self::Document(api), Some(position)) => Arc::clone(&api.rules.operations[position].label),
            (Self::Document(_), None) => "an unknown operation".into(),
            (Self::Route(_), _) => {
                let name = exchange.details.route().and_then(|route| route.text_member("name").map(String::from));
                format!("route {}", name.unwrap_or_else(|| exchange.route_id.unwrap_or_default().to_string())).into()
            }
        }
    }
}

pub(super) fn notify_loophole(config: ConfigView<'_>) -> Option<&'static str> {
    config.is_on(NOTIFY_ONLY).then_some("invalid requests are only noted")
}

/// Returns the values of the path parameters of a route, which are the named groups of its regex.
fn captured_values(exchange: &Exchange<'_>, rules: &RequestRules) -> Vec<(String, String)> {
    let parameters = rules.operations.iter().flat_map(|operation| &operation.parameters);
    let values = parameters.filter(|rule| rule.place == ParameterPlace::Path).filter_map(|rule| {
        let captures = exchange.details.captures()?;
        Some((rule.name.clone(), String::from_utf8_lossy(captures.by_name(&rule.name)?).into_owned()))
    });
    values.collect()
}

fn is_preflight(exchange: &Exchange<'_>) -> bool {
    let fields = exchange.request.fields();
    exchange.method() == Method::OPTIONS
        && fields.has(&ORIGIN)
        && fields.has(&ACCESS_CONTROL_REQUEST_METHOD)
        && !exchange.details.may_have_body()
}
