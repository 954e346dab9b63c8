//! Validates the parameters and the body of a request, and collects the errors.

use std::fmt;

use jsonschema::JsonType;
use tidegate_plugin_kit::decode::content_coding::DecodingError;

use crate::json::{self, JsonError, JsonMistake, JsonTree};
use crate::request::body;
use crate::request::form_outline::FormGap;
use crate::request::input::{BODY_BYTES_MAX, BodyReading, RequestInput};
use crate::request::media::BodyFormat;
use crate::request::parameters::{self, QueryPairs};
use crate::request::rejection::{Rejection, RejectionKind};
use crate::request::rules::{CheckOptions, ParameterPlace, ParameterRule, ParameterStyle, RequestRules};
use crate::request::sent::{REPEATED, REQUEST_BOUNDS, SentValue, TextReading, Unreadable};
use crate::schema::work::{self, CheckEffort, TooCostly};
use crate::schema::{SchemaEntry, ValueShape};

/// Maximum length in bytes of a body that a worker reads itself. Reading cannot be interrupted.
const BRIEF_BODY_BYTES_MAX: usize = 64 << 10;
/// The same for a thread for short work, which reads this much in about 2 ms.
const MODERATE_BODY_BYTES_MAX: usize = 512 << 10;

struct RequestCheck<'c> {
    rules: &'c RequestRules,
    input: &'c RequestInput,
    options: &'c CheckOptions,
    rejection: Option<Rejection>,
}

/// The part of a request that an error is about.
#[derive(Clone, Copy)]
enum Subject<'s> {
    Parameter(&'s ParameterRule),
    Body,
}

/// Returns why the rules refuse a request; `None` if it is valid.
pub(crate) fn check(
    rules: &RequestRules,
    input: &RequestInput,
    options: &CheckOptions,
    effort: CheckEffort,
) -> Result<Option<Rejection>, TooCostly> {
    let mut check = RequestCheck { rules, input, options, rejection: None };
    let outcome = work::within(effort, || {
        check.parameters();
        check.body();
    });
    // One error is enough, however costly the search for further ones is.
    if check.rejection.is_some() { Ok(check.rejection) } else { outcome.map(|()| None) }
}

/// Whether the outline of a form has all that `check` needs of the body.
pub(crate) fn is_outline_enough(rules: &RequestRules, input: &RequestInput, outline: &[u8], gaps: &[FormGap]) -> bool {
    let Some(Ok(reading)) = &input.body.reading else { return false };
    let Some(rule) = &rules.operations[input.operation].body else { return false };
    let Some(entry) = rule.media[reading.media].schema else { return false };
    let is_enough = work::within(CheckEffort::Brief, || {
        body::has_gaps_only_in_files(outline, gaps, &reading.parameters, &rules.schemas.shape(entry))
    });
    is_enough.unwrap_or(false)
}

impl RequestCheck<'_> {
    fn parameters(&mut self) {
        let Self { rules, input, options, .. } = *self;
        let own = &rules.operations[input.operation].parameters;
        if input.has_other_header {
            self.add(RejectionKind::Parameter, "the request has a header that the operation does not know".to_owned());
        }
        if own.is_empty() && input.query.is_empty() {
            return;
        }

        let query = match QueryPairs::new(input, rules) {
            Ok(query) => query,
            Err(reason) => return self.add(RejectionKind::Parameter, format!("the query {reason}")),
        };
        let takes_any_name = own.iter().any(|rule| rule.place == ParameterPlace::Querystring);
        if options.refuses_other_query && !takes_any_name && query.has_other(rules) {
            self.add(RejectionKind::Parameter, "the query has a name that the operation does not know".to_owned());
        }

        for (position, rule) in own.iter().enumerate().filter(|(_, rule)| options.checks(&rule.place)) {
            if let Err(reason) = self.parameter((position, rule), &query) {
                self.fail(Subject::Parameter(rule), reason);
            }
        }
    }

    fn parameter(&mut self, (position, rule): (usize, &ParameterRule), query: &QueryPairs) -> Result<(), Unreadable> {
        let subject = Subject::Parameter(rule);
        let shape = rule.schema.map_or_else(ValueShape::of_anything, |entry| self.rules.schemas.shape(entry));
        let values = parameters::values((position, rule), &shape, self.input, query)?;
        if values.is_empty() && rule.is_required {
            return Err("is required");
        }

        let Some(entry) = rule.schema else { return Ok(()) };
        for value in &values {
            let texts = if let SentValue::Texts(texts) = value { &texts[..] } else { &[] };
            match texts {
                [text] if text.is_empty() && rule.allows_empty => {}
                [text] if rule.style == ParameterStyle::Json => self.json(subject, entry, text.as_bytes()),
                _ if rule.style == ParameterStyle::Json => return Err(REPEATED),
                _ => self.texts(subject, entry, &shape, value)?,
            }
        }
        Ok(())
    }

    fn body(&mut self) {
        let body = &self.input.body;
        let is_empty = body.content.as_ref().is_some_and(|content| content.is_empty());
        match (&body.content, &body.reading) {
            _ if is_empty && !body.is_required => {}
            _ if is_empty && !body.has_type => self.fail(Subject::Body, "is required"),
            (_, Some(Ok(reading))) if is_empty && reading.format == BodyFormat::Json => {
                self.fail(Subject::Body, "is required");
            }
            (_, None) => {}
            (_, Some(Err(rejection))) => rejection.details.iter().for_each(|it| self.add(rejection.kind, it.clone())),
            (Some(content), Some(Ok(reading))) if content.len() <= BODY_BYTES_MAX => {
                if let Err(reason) = self.content(content, reading) {
                    self.fail(Subject::Body, reason);
                }
            }
            (_, Some(Ok(_))) => self.too_long(),
        }
    }

    fn content(&mut self, content: &[u8], reading: &BodyReading) -> Result<(), Unreadable> {
        let rules = self.rules;
        let Some(rule) = &rules.operations[self.input.operation].body else { return Ok(()) };
        let media = &rule.media[reading.media];
        let Some(entry) = media.schema else { return Ok(()) };

        let bytes_max = match work::effort() {
            CheckEffort::Brief => BRIEF_BODY_BYTES_MAX,
            CheckEffort::Moderate => MODERATE_BODY_BYTES_MAX,
            CheckEffort::Thorough => BODY_BYTES_MAX,
        };
        if content.len() > bytes_max {
            work::give_up();
        }
        let decoded = match reading.coding.decode(content, bytes_max) {
            Ok(decoded) => decoded,
            Err(DecodingError::TooLong) if bytes_max < BODY_BYTES_MAX => work::give_up(),
            Err(DecodingError::TooLong) => {
                self.too_long();
                return Ok(());
            }
            Err(DecodingError::Corrupt) => return Err("cannot be decompressed"),
        };
        let content = decoded.as_deref().unwrap_or(content);
        if reading.format == BodyFormat::Json {
            self.json(Subject::Body, entry, content);
            return Ok(());
        }

        let shape = rules.schemas.shape(entry);
        let value = match reading.format {
            BodyFormat::Form => body::urlencoded(content, media, &shape)?,
            BodyFormat::Multipart => {
                body::multipart(content, &self.input.body.gaps, &reading.parameters, media, &shape, &rules.schemas)?
            }
            // A service that accepts any type for an object reads JSON whatever the client calls it.
            _ if shape.expects(JsonType::Object) || shape.expects(JsonType::Array) => {
                self.json(Subject::Body, entry, content);
                return Ok(());
            }
            _ => SentValue::Texts(vec![String::from_utf8_lossy(content).into_owned()]),
        };
        self.texts(Subject::Body, entry, &shape, &value)
    }

    /// Validates a value that consists of texts. It is valid if one of its readings is.
    fn texts(
        &mut self,
        subject: Subject<'_>,
        entry: SchemaEntry,
        shape: &ValueShape<'_>,
        value: &SentValue,
    ) -> Result<(), Unreadable> {
        // One text for all readings, because each may have megabytes.
        let mut written = String::new();
        for reading in [TextReading::Typed, TextReading::Plain] {
            value.write(shape, reading, &mut written)?;
            let tree = json::read_own(&written, REQUEST_BOUNDS);
            if tree.is_ok_and(|tree| self.rules.schemas.accepts(entry, tree.root())) {
                return Ok(());
            }
            written.clear();
        }
        value.write(shape, TextReading::Typed, &mut written)?;
        self.tree(subject, entry, json::read_own(&written, REQUEST_BOUNDS));
        Ok(())
    }

    fn json(&mut self, subject: Subject<'_>, entry: SchemaEntry, text: &[u8]) {
        self.tree(subject, entry, json::read(text, REQUEST_BOUNDS));
    }

    fn tree(&mut self, subject: Subject<'_>, entry: SchemaEntry, read: Result<JsonTree<'_>, JsonError>) {
        let schemas = &self.rules.schemas;
        let tree = match read {
            Ok(tree) => tree,
            Err(error) => return self.unreadable(subject, error),
        };
        if schemas.accepts(entry, tree.root()) {
            return;
        }

        // The verdict stands even if the search for its reasons costs too much.
        self.rejection.get_or_insert(Rejection { kind: subject.kind(), details: Vec::new() });
        for mismatch in schemas.mismatches(entry, tree.root()) {
            let place = if mismatch.pointer.is_empty() { "" } else { " at " };
            self.add(subject.kind(), format!("{subject}{place}{} {}", mismatch.pointer, mismatch.reason));
        }
    }

    #[cold]
    fn unreadable(&mut self, subject: Subject<'_>, JsonError { mistake, at }: JsonError) {
        let reason = match mistake {
            JsonMistake::Syntax => "is not valid JSON".to_owned(),
            JsonMistake::Encoding => "is not UTF-8".to_owned(),
            JsonMistake::RepeatedName => "repeats a name in an object".to_owned(),
            JsonMistake::TooDeep => format!("is nested more than {} levels deep", REQUEST_BOUNDS.depth_max),
            JsonMistake::TooManyValues => {
                let detail = format!("{subject} has more than {} values and names", REQUEST_BOUNDS.values_max);
                return self.add(RejectionKind::TooLarge, detail);
            }
        };
        self.fail(subject, &format!("{reason} at byte {at}"));
    }

    fn too_long(&mut self) {
        self.add(RejectionKind::TooLarge, format!("the body is longer than {} MiB", BODY_BYTES_MAX >> 20));
    }

    fn fail(&mut self, subject: Subject<'_>, reason: &str) {
        self.add(subject.kind(), format!("{subject} {reason}"));
    }

    #[cold]
    fn add(&mut self, kind: RejectionKind, detail: String) {
        let details = &mut self.rejection.get_or_insert(Rejection { kind, details: Vec::new() }).details;
        if details.len() < self.options.details_max && !details.contains(&detail) {
            details.push(detail);
        }
    }
}

impl Subject<'_> {
    fn kind(self) -> RejectionKind {
        match self {
            Self::Parameter(_) => RejectionKind::Parameter,
            Self::Body => RejectionKind::Body,
        }
    }
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Parameter(ParameterRule { name, place, .. }) = self else { return out.write_str("the body") };
        match place {
            ParameterPlace::Path => write!(out, "the path parameter '{name}'"),
            ParameterPlace::Query => write!(out, "the query parameter '{name}'"),
            ParameterPlace::Querystring => out.write_str("the query"),
            ParameterPlace::Header(_) => write!(out, "the header '{name}'"),
            ParameterPlace::Cookie => write!(out, "the cookie '{name}'"),
        }
    }
}
