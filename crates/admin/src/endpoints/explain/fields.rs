//! The fields that conditions read from an explained request, or why one is unknown.

use http::header::CONNECTION;
use http::uri::Authority;
use tidegate_core::http1::fields::list_members;
use tidegate_core::http1::header_name::is_alias;
use tidegate_core::plugin::values::parameter::arguments;
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use tidegate_entity::syntax::condition::value::ConditionValue::{self, Null, Text};
use tidegate_snapshot::plan::RoutePlan;

use crate::endpoints::explain::earlier::EarlierPlugin;
use crate::endpoints::explain::request::ExplainedRequest;

/// The request at the turn of one plugin.
pub(super) struct ExplainedFields<'a> {
    pub request: &'a ExplainedRequest,
    pub plan: Option<&'a RoutePlan>,
    /// The consumer and its credential, as a login would find them.
    pub client: KnownFields<'a>,
    pub login: LoginState<'a>,
    pub earlier: Vec<EarlierPlugin<'a>>,
}

/// Whether the plugins so far have identified the client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LoginState<'a> {
    Absent,
    /// The plugin with this name may have.
    Uncertain(&'a str),
    Done,
}

impl ExplainedFields<'_> {
    /// The error says why the field is unknown.
    pub(super) fn read(&self, field: &ConditionField) -> Result<ConditionValue<'_>, String> {
        if let Some(plugin) = self.earlier.iter().find(|plugin| plugin.may_change(field)) {
            return Err(format!("{} may change {field}", plugin.name));
        }
        let request = self.request;
        Ok(match field {
            ConditionField::Method => ConditionValue::text(&request.method),
            ConditionField::Host => {
                let host: Authority = request.host.parse().map_err(|_| format!("{field} needs a URL with a host"))?;
                ConditionValue::text(host.host().trim_end_matches('.').to_ascii_lowercase())
            }
            ConditionField::Path => Text(request.path.as_slice().into()),
            ConditionField::Header(name) | ConditionField::HeaderList(name) => self.header(name),
            ConditionField::Query(name) | ConditionField::QueryList(name) => self.argument(name),
            // That header counts only from a trusted proxy.
            ConditionField::Protocol if !request.headers.contains_key("x-forwarded-proto") => {
                ConditionValue::text(if request.is_https { "https" } else { "http" })
            }
            ConditionField::Sni => request.server_name.as_deref().map_or(Null, ConditionValue::text),
            ConditionField::SourceIp => ConditionValue::Address(request.client_ip.to_canonical()),
            ConditionField::Route(member) => member.of(self.plan.map(|plan| &*plan.entity)),
            ConditionField::Service(member) => member.of(self.plan.and_then(|it| Some(&*it.service.as_ref()?.entity))),
            ConditionField::Shared(_) => Null,
            _ if field.is_of_login() => self.of_login(field)?,
            _ => return Err(format!("{field} depends on the connection")),
        })
    }

    fn header(&self, name: &str) -> ConditionValue<'_> {
        if name == "host" {
            return ConditionValue::List(vec![ConditionValue::text(&self.request.host)]);
        }
        let named = self.request.headers.iter().filter(|(other, _)| is_alias(other, name));
        ConditionValue::list_or_null(named.map(|(_, value)| Text(value.as_bytes().into())))
    }

    fn argument(&self, name: &str) -> ConditionValue<'_> {
        let query = self.request.query.as_deref().unwrap_or_default();
        let named = arguments(query.as_bytes()).filter(|(other, _)| **other == *name.as_bytes());
        ConditionValue::list_or_null(named.map(|(_, value)| Text(value.unwrap_or_default())))
    }

    fn of_login(&self, field: &ConditionField) -> Result<ConditionValue<'_>, String> {
        let advice = match field {
            ConditionField::Credential(_) => "give a valid API key, and name no consumer",
            _ => "name the consumer, or give its API key",
        };
        match self.login {
            LoginState::Absent => Ok(Null),
            LoginState::Uncertain(plugin) => Err(format!("{plugin} may change {field}")),
            LoginState::Done => {
                let value = self.client.value(field, &ConditionBudget::default());
                value.map_err(|_| format!("{field} depends on who logs in: {advice}"))
            }
        }
    }
}

impl FieldSource for ExplainedFields<'_> {
    fn value(&self, field: &ConditionField, _: &ConditionBudget) -> Result<ConditionValue<'_>, Undecided> {
        self.read(field).map_err(|_| Undecided::Unknown)
    }

    fn is_withheld(&self, header: &str) -> bool {
        let mut options = self.request.headers.get_all(CONNECTION).iter().flat_map(list_members);
        // The proxy passes on what these two ask for.
        options.any(|option| is_alias(option, header)) && !matches!(header, "upgrade" | "te")
    }
}
