//! Turns the syntax tree of a condition into a `Tree`, or finds the first mistake in its names and types.

mod advice;
mod types;

use cel::common::ast::{CallExpr, Expr, IdedExpr, LiteralValue, SourceInfo, operators};
use ipnet::IpNet;

use crate::syntax::bounded_regex::BoundedRegex;
use crate::syntax::condition::check::advice::{NETWORK_TEST, PATH_SEGMENTS};
use crate::syntax::condition::check::types::TermType;
use crate::syntax::condition::field::{ConditionField, FieldOfKey, MAPS, NAMED};
use crate::syntax::condition::grammar::Parsed;
use crate::syntax::condition::mistake::Mistake;
use crate::syntax::condition::tree::{BinaryOperator, Comprehension, Term, Tree, UnaryOperator};
use crate::syntax::condition::value::ConditionValue;

/// The operators between two operands, by the names that the parser gives them.
const INFIX: [(&str, BinaryOperator); 10] = [
    (operators::EQUALS, BinaryOperator::Equal),
    (operators::NOT_EQUALS, BinaryOperator::NotEqual),
    (operators::LESS, BinaryOperator::Less),
    (operators::LESS_EQUALS, BinaryOperator::LessOrEqual),
    (operators::GREATER, BinaryOperator::Greater),
    (operators::GREATER_EQUALS, BinaryOperator::GreaterOrEqual),
    (operators::IN, BinaryOperator::In),
    (operators::INDEX, BinaryOperator::Index),
    (operators::ADD, BinaryOperator::Add),
    (operators::SUBSTRACT, BinaryOperator::Subtract),
];

type Checked = Result<(Term, TermType), Mistake>;

struct Checker<'p> {
    places: &'p SourceInfo,
    fields: Vec<ConditionField>,
    /// The variables of the enclosing loops, the innermost last.
    variables: Vec<(&'p str, TermType)>,
}

pub(super) fn tree(parsed: &Parsed) -> Result<Tree, Mistake> {
    let (root, fallback) = match arguments_of(&parsed.root, "default") {
        [inner, IdedExpr { expr: Expr::Literal(LiteralValue::Boolean(fallback)), .. }] => (inner, Some(**fallback)),
        _ => (&parsed.root, None),
    };
    let mut checker = Checker { places: &parsed.places, fields: Vec::new(), variables: Vec::new() };
    let root = checker.expecting(&TermType::Bool, root)?;
    Ok(Tree { root, fallback, fields: checker.fields })
}

impl<'p> Checker<'p> {
    fn expecting(&mut self, expected: &TermType, node: &'p IdedExpr) -> Result<Term, Mistake> {
        let (term, found) = self.term(node)?;
        if found.fits(expected) {
            return Ok(term);
        }
        let fix = match expected {
            TermType::Bool => ": compare it, as in http.path != '/health' or !(http.path == '/health')",
            _ => "",
        };
        Err(self.mistake(node, format!("expected {expected}, but this is {found}{fix}")))
    }

    fn term(&mut self, node: &'p IdedExpr) -> Checked {
        if let Some(field) = self.field_at(node) {
            let found = TermType::of(&field);
            return Ok((Term::Field(self.slot(field)), found));
        }
        let constant = |value, found| Ok((Term::Constant(value), found));
        match &node.expr {
            Expr::Literal(LiteralValue::Null) => constant(ConditionValue::Null, TermType::Null),
            Expr::Literal(LiteralValue::Boolean(value)) => constant(ConditionValue::Bool(**value), TermType::Bool),
            Expr::Literal(LiteralValue::Int(value)) => constant(ConditionValue::Int(**value), TermType::Number),
            Expr::Literal(LiteralValue::Double(value)) => constant(ConditionValue::Double(**value), TermType::Number),
            Expr::Literal(LiteralValue::String(text)) => {
                constant(ConditionValue::text(text.inner().to_owned()), TermType::Text)
            }
            Expr::List(list) => self.list(&list.elements),
            Expr::Ident(name) => self.variable(node, name),
            Expr::Select(select) => self.member(node, &select.operand, &select.field),
            Expr::Call(call) => self.call(node, call),
            _ => {
                let reason = "tidegate does not support this literal: use a text, a number, a boolean, null or a list";
                Err(self.mistake(node, reason))
            }
        }
    }

    fn list(&mut self, nodes: &'p [IdedExpr]) -> Checked {
        let mut terms = Vec::new();
        let mut types = Vec::new();
        let mut constants = Vec::new();
        for node in nodes {
            let (term, found) = self.term(node)?;
            if let Term::Constant(value) = &term {
                constants.push(value.clone());
            }
            terms.push(term);
            types.push(found);
        }
        let is_constant = constants.len() == terms.len();
        let list = if is_constant { Term::Constant(ConditionValue::List(constants)) } else { Term::List(terms) };
        Ok((list, types.into_iter().reduce(TermType::or).unwrap_or(TermType::Any).list()))
    }

    fn variable(&self, node: &IdedExpr, name: &str) -> Checked {
        match self.variables.iter().rev().enumerate().find(|(_, (other, _))| *other == name) {
            Some((depth, (_, found))) => Ok((Term::Variable(depth), found.clone())),
            None => Err(self.mistake(node, advice::unknown_field(name))),
        }
    }

    /// Checks `parent.key`, which is no field by itself.
    fn member(&mut self, node: &IdedExpr, parent: &'p IdedExpr, key: &str) -> Checked {
        if self.dotted_name(node).as_deref() == Some(PATH_SEGMENTS) {
            let path = Term::Field(self.slot(ConditionField::Path));
            return Ok((Term::Unary(UnaryOperator::Segments, path.into()), TermType::Text.list()));
        }
        let operands = [self.table(node, parent)?, Term::Constant(ConditionValue::text(key.to_owned()))];
        Ok((Term::Binary(BinaryOperator::Index, operands.into()), TermType::Any))
    }

    /// Checks the `parent` of a member. Only the tables of Lua code have members.
    fn table(&mut self, member: &IdedExpr, parent: &'p IdedExpr) -> Result<Term, Mistake> {
        match (self.term(parent), self.dotted_name(member)) {
            (Ok((table, TermType::Any)), _) => Ok(table),
            (_, Some(name)) => Err(self.mistake(member, advice::unknown_field(&name))),
            (Ok((_, found)), None) => Err(self.mistake(member, format!("{found} has no members"))),
            (Err(mistake), None) => Err(mistake),
        }
    }

    fn call(&mut self, node: &IdedExpr, call: &'p CallExpr) -> Checked {
        let name = call.func_name.as_str();
        if let Some(((_, operator), [left, right])) = INFIX.iter().find(|it| it.0 == name).zip(Some(&call.args[..])) {
            return self.binary(*operator, left, right);
        }
        if let Some(kind) = Comprehension::ALL.into_iter().find(|kind| kind.name() == name)
            && let (Some(range), [IdedExpr { expr: Expr::Ident(variable), .. }, body]) = (&call.target, &call.args[..])
        {
            return self.loop_over(kind, range, variable, body);
        }

        let mut test = |operand| self.expecting(&TermType::Bool, operand);
        match (name, call.target.as_deref(), &call.args[..]) {
            (operators::LOGICAL_NOT, _, [operand]) => Ok((Term::Not(test(operand)?.into()), TermType::Bool)),
            (operators::LOGICAL_AND, _, [a, b]) => Ok((Term::And([test(a)?, test(b)?].into()), TermType::Bool)),
            (operators::LOGICAL_OR, _, [a, b]) => Ok((Term::Or([test(a)?, test(b)?].into()), TermType::Bool)),
            (operators::CONDITIONAL, _, [question, if_true, if_false]) => {
                let question = test(question)?;
                let (if_true, one) = self.term(if_true)?;
                let (if_false, other) = self.term(if_false)?;
                Ok((Term::Choice([question, if_true, if_false].into()), one.or(other)))
            }
            (operators::NEGATE, _, [operand]) => {
                let number = self.expecting(&TermType::Number, operand)?;
                Ok((Term::Unary(UnaryOperator::Negate, number.into()), TermType::Number))
            }
            ("contains", Some(text), [part]) => self.binary(BinaryOperator::Contains, text, part),
            ("startsWith", Some(text), [part]) => self.binary(BinaryOperator::StartsWith, text, part),
            ("endsWith", Some(text), [part]) => self.binary(BinaryOperator::EndsWith, text, part),
            ("matches", Some(text), [pattern]) | ("matches", None, [text, pattern]) => self.matches(text, pattern),
            ("size", Some(operand), []) | ("size", None, [operand]) => self.size(operand),
            ("containsIP", Some(network), [address]) => self.contains_ip(network, address),
            ("has", None, [member]) => self.has(member),
            _ => Err(self.mistake(node, advice::invalid_call(name))),
        }
    }

    fn binary(&mut self, operator: BinaryOperator, one: &'p IdedExpr, other: &'p IdedExpr) -> Checked {
        if operator == BinaryOperator::In
            && let Some((key, field_of)) = literal_text(one).zip(self.map_at(other))
        {
            return Ok((Term::Has(self.slot(field_of(key))), TermType::Bool));
        }
        let (mut left, left_type) = self.term(one)?;
        if operator == BinaryOperator::Subtract && !left_type.fits(&TermType::Number) {
            let reason =
                "`-` subtracts numbers: write a name with hyphens as http.headers.x_key or http.queries['a-b']";
            return Err(self.mistake(one, reason));
        }
        let (mut right, right_type) = self.term(other)?;
        let result = TermType::of_binary(operator, &left_type, &right_type);
        let result = result.ok_or_else(|| self.mistake(one, advice::misfit(operator, &left_type, &right_type)))?;

        if matches!(operator, BinaryOperator::Equal | BinaryOperator::NotEqual | BinaryOperator::In)
            && let (Term::Field(slot), Term::Constant(value)) | (Term::Constant(value), Term::Field(slot)) =
                (&mut left, &mut right)
            && matches!(self.fields[*slot], ConditionField::SourceIp | ConditionField::DestinationIp)
        {
            parse_addresses(value);
        }
        Ok((Term::Binary(operator, [left, right].into()), result))
    }

    fn loop_over(
        &mut self,
        kind: Comprehension,
        range: &'p IdedExpr,
        variable: &'p str,
        body: &'p IdedExpr,
    ) -> Checked {
        let (list, found) = self.term(range)?;
        let element = found.element().ok_or_else(|| self.mistake(range, advice::invalid_call(kind.name())))?;

        self.variables.push((variable, element.clone()));
        let (body, result) = match kind {
            Comprehension::All | Comprehension::Exists => (self.expecting(&TermType::Bool, body)?, TermType::Bool),
            Comprehension::Filter => (self.expecting(&TermType::Bool, body)?, element.list()),
            Comprehension::Map => self.term(body).map(|(body, found)| (body, found.list()))?,
        };
        self.variables.pop();
        Ok((Term::Loop(kind, [list, body].into()), result))
    }

    fn matches(&mut self, text: &'p IdedExpr, node: &IdedExpr) -> Checked {
        let text = self.expecting(&TermType::Text, text)?;
        let pattern = literal_text(node).ok_or_else(|| self.mistake(node, advice::invalid_call("matches")))?;
        let count = self.places.source.matches("matches").count();
        let regex = BoundedRegex::compile_one_of(count, pattern)
            .map_err(|reason| self.mistake(node, format!("invalid pattern: {reason}")))?;
        Ok((Term::Unary(UnaryOperator::Matches(regex), text.into()), TermType::Bool))
    }

    fn size(&mut self, node: &'p IdedExpr) -> Checked {
        let (operand, found) = self.term(node)?;
        if found != TermType::Text && found.element().is_none() {
            return Err(self.mistake(node, format!("size needs a text or a list, but this is {found}")));
        }
        Ok((Term::Unary(UnaryOperator::Size, operand.into()), TermType::Number))
    }

    fn contains_ip(&mut self, node: &IdedExpr, address: &'p IdedExpr) -> Checked {
        let text = if let [argument] = arguments_of(node, "cidr") { literal_text(argument) } else { None };
        let Some(network) = text.and_then(|text| text.parse::<IpNet>().ok()) else {
            let reason = format!("expected a network in quotes, with the length of its prefix: write {NETWORK_TEST}");
            return Err(self.mistake(node, reason));
        };
        // Kubernetes accepts the address with and without `ip`.
        let address = if let [inner] = arguments_of(address, "ip") { inner } else { address };
        let address = self.expecting(&TermType::Text, address)?;
        Ok((Term::Unary(UnaryOperator::InNetwork(network), address.into()), TermType::Bool))
    }

    fn has(&mut self, node: &'p IdedExpr) -> Checked {
        let term = match (self.field_at(node), &node.expr) {
            (Some(field), _) => Term::Has(self.slot(field)),
            (None, Expr::Select(select)) => {
                let table = self.table(node, &select.operand)?;
                Term::Unary(UnaryOperator::HasKey(select.field.as_str().into()), table.into())
            }
            (None, _) => return Err(self.mistake(node, advice::invalid_call("has"))),
        };
        Ok((term, TermType::Bool))
    }

    /// Returns the field that a node names, as in `http.path`, `http.headers.accept` or `http.headers['accept']`.
    fn field_at(&self, node: &IdedExpr) -> Option<ConditionField> {
        if let [map, key] = arguments_of(node, operators::INDEX) {
            return Some(self.map_at(map)?(literal_text(key)?));
        }
        let Expr::Select(select) = &node.expr else { return None };
        if let Some(field_of) = self.map_at(&select.operand) {
            return Some(field_of(&select.field));
        }
        let name = self.dotted_name(node)?;
        NAMED.iter().find(|(other, _)| *other == name).map(|(_, field)| field.clone())
    }

    fn map_at(&self, node: &IdedExpr) -> Option<FieldOfKey> {
        let name = self.dotted_name(node)?;
        MAPS.iter().find(|(other, _)| *other == name).map(|(_, field_of)| *field_of)
    }

    /// Returns a name such as `a.b.c`, unless it begins with the variable of a loop.
    fn dotted_name(&self, node: &IdedExpr) -> Option<String> {
        match &node.expr {
            Expr::Ident(name) if self.variables.iter().all(|(variable, _)| variable != name) => Some(name.clone()),
            Expr::Select(select) => Some(format!("{}.{}", self.dotted_name(&select.operand)?, select.field)),
            _ => None,
        }
    }

    fn slot(&mut self, field: ConditionField) -> usize {
        if let Some(slot) = self.fields.iter().position(|other| *other == field) {
            return slot;
        }
        self.fields.push(field);
        self.fields.len() - 1
    }

    fn mistake(&self, node: &IdedExpr, reason: impl Into<String>) -> Mistake {
        Mistake { at: self.start(node), reason: reason.into() }
    }

    /// Returns the offset of the name in a node. The parser records the dot of a member, and the bracket of a call.
    fn start(&self, node: &IdedExpr) -> usize {
        let recorded = self.places.offset_for(node.id).map_or(0, |(start, _)| start as usize);
        match &node.expr {
            Expr::Select(select) => self.start(&select.operand),
            Expr::Call(call) => {
                let before = self.places.source.get(..recorded).unwrap_or_default().trim_end();
                before.strip_suffix(&call.func_name).map_or(recorded, str::len)
            }
            _ => recorded,
        }
    }
}

/// Returns the arguments if a node calls this function or operator, and else none.
fn arguments_of<'p>(node: &'p IdedExpr, function: &str) -> &'p [IdedExpr] {
    match &node.expr {
        Expr::Call(CallExpr { func_name, target: None, args }) if func_name == function => args,
        _ => &[],
    }
}

fn literal_text(node: &IdedExpr) -> Option<&str> {
    if let Expr::Literal(LiteralValue::String(text)) = &node.expr { Some(text.inner()) } else { None }
}

/// Replaces the texts that are addresses, so that each spelling of an IPv6 address matches, and no request formats one.
fn parse_addresses(value: &mut ConditionValue<'static>) {
    if let ConditionValue::List(elements) = value {
        elements.iter_mut().for_each(parse_addresses);
    } else if let Some(address) = value.as_address() {
        *value = ConditionValue::Address(address);
    }
}
