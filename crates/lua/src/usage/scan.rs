//! Finds the names, modules and regular expressions that Lua code uses, without running it.
//!
//! The search follows `local a = kong.b` and `local a = require "b"`. It skips other variables, and the globals that
//! the code declares itself.

use std::collections::BTreeMap;

use crate::usage::nesting::{Nesting, nestings};
use crate::usage::tokens::Token::{Name, Symbol, Text};
use crate::usage::tokens::{Token, tokens};

/// The globals whose members are found.
const ROOTS: [&str; 4] = ["kong", "ngx", "debug", "jit"];
/// The functions whose second argument is a regular expression, and the position of their options from 0.
const SEARCHES: [(&str, usize); 5] =
    [("ngx.re.match", 2), ("ngx.re.find", 2), ("ngx.re.gmatch", 2), ("ngx.re.sub", 3), ("ngx.re.gsub", 3)];

/// What the name of a module's member begins with. The module follows, and then `'.` and the member.
pub(super) const OF_MODULE: &str = "require'";

/// One thing that code uses.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Use<'c> {
    /// A function that is called, such as `kong.request.get_path`, or an object whose method is called.
    Call(String),
    /// The object of a `Call` with its method, such as `kong.cache.get`.
    Method(String),
    /// A method of an object that the search does not follow.
    AnyMethod(&'c str),
    /// A member that is tested, set or passed on. For a method that the code defines, only its name.
    Mention(String),
    /// A member of `ngx.var` that is set.
    Assignment(String),
    /// `is_protected`: the code loads it within `pcall`.
    Module { name: &'c str, is_protected: bool },
    /// A module whose name the code computes.
    ComputedModule,
    /// The literals of a regular expression and its options, with their quotes.
    Pattern { literal: &'c str, options: &'c str },
}

/// Returns what code uses, with the place of each use.
pub(super) fn uses(code: &str) -> Vec<(Nesting, Use<'_>)> {
    let (tokens, lines) = tokens(code);
    let declarations = declarations(&tokens);
    let is_kept = |root: &&str| !declarations.contains_key(root);
    let mut roots: BTreeMap<&str, String> =
        ROOTS.into_iter().filter(is_kept).map(|root| (root, root.to_owned())).collect();
    let mut found = Vec::new();
    for (at, (token, place)) in tokens.iter().zip(nestings(&tokens, &lines)).enumerate() {
        let before = &tokens[..at];
        let mut rest = &tokens[at + 1..];
        let Name(first) = *token else { continue };
        let is_member = matches!(before, [.., Symbol(b'.' | b':')]) && !before.ends_with(&[Symbol(b'.'); 2]);
        if matches!(before, [.., Name("function"), Name(_), Symbol(b'.' | b':')]) || (is_member && is_assigned(rest)) {
            found.push((place, Use::Mention(first.to_owned())));
        } else if matches!((before, rest), ([.., Symbol(b':')], [Symbol(b'(' | b'{') | Text(_), ..])) {
            found.push((place, Use::AnyMethod(first)));
        }
        let root = match (first, module(before, rest)) {
            _ if is_member => None,
            ("require", Some((name, is_protected, after))) => {
                found.push((place, Use::Module { name, is_protected: is_protected || place.is_protected }));
                rest = after;
                (!is_protected).then(|| format!("{OF_MODULE}{name}'"))
            }
            ("require" | "load_module_if_exists", _) if matches!(rest, [Symbol(b'(' | b','), ..]) => {
                found.push((place, Use::ComputedModule));
                None
            }
            _ => roots.get(first).cloned(),
        };
        let Some(mut name) = root else { continue };
        // An alias before `=` is the key in a table or the variable itself, and not the member whose value it has.
        let has_member = matches!(rest, [Symbol(b'.'), Name(_), ..]);
        while let [Symbol(b'.'), Name(member), after @ ..] = rest {
            name = format!("{name}.{member}");
            rest = after;
        }
        match (before, rest) {
            ([.., Name("function")], _) => found.push((place, Use::Mention(name))),
            (_, [Symbol(b'(' | b'{' | b':') | Text(_), ..]) => {
                found.extend(pattern(&name, rest).map(|pattern| (place, pattern)));
                if let [Symbol(b':'), Name(method), ..] = rest {
                    found.push((place, Use::Method(format!("{name}.{method}"))));
                }
                found.push((place, Use::Call(name)));
            }
            ([.., Name("local"), Name(alias), Symbol(b'=')], _)
                if declarations.get(alias) == Some(&1) && is_end(rest) =>
            {
                roots.insert(alias, name);
            }
            _ => match name.strip_prefix("ngx.var.").filter(|_| has_member && is_assigned(rest)) {
                Some(variable) => found.push((place, Use::Assignment(variable.to_ascii_lowercase()))),
                None => found.push((place, Use::Mention(name))),
            },
        }
    }
    found
}

/// Whether the tokens after a name assign a value to it.
fn is_assigned(rest: &[Token<'_>]) -> bool {
    matches!(rest, [Symbol(b'='), next, ..] if *next != Symbol(b'='))
}

/// Returns how often the code declares or assigns each variable. `local kong = kong` does not count.
fn declarations<'c>(tokens: &[Token<'c>]) -> BTreeMap<&'c str, usize> {
    let mut counts = BTreeMap::new();
    for at in 0..tokens.len() {
        let is_listed = |token: &&Token<'_>| matches!(token, Name(_) | Symbol(b',' | b'.' | b':' | b'('));
        let declared = match &tokens[at..] {
            [Name("local"), Name(name), Symbol(b'='), Name(value), rest @ ..] if name == value && is_end(rest) => {
                &[][..]
            }
            [Name("local" | "for"), rest @ ..] => {
                &rest[..rest
                    .len()
                    .min(1 + 2 * rest.chunks(2).take_while(|pair| pair.ends_with(&[Symbol(b',')])).count())]
            }
            [Name("function"), rest @ ..] => {
                let head = &rest[..rest.iter().take_while(is_listed).count()];
                // A function with a dotted name is a member, and declares only its parameters.
                let is_member = matches!(head, [_, Symbol(b'.' | b':'), ..]);
                head.splitn(if is_member { 2 } else { 1 }, |token| *token == Symbol(b'(')).last().unwrap_or_default()
            }
            [before, Name(_), Symbol(b'='), next, ..]
                if !matches!(before, Name("local") | Symbol(b'.' | b'{' | b',')) && *next != Symbol(b'=') =>
            {
                &tokens[at + 1..at + 2]
            }
            _ => &[],
        };
        for token in declared {
            if let Name(name) = token {
                *counts.entry(*name).or_default() += 1;
            }
        }
    }
    counts
}

/// Whether the tokens after an operand do not continue its expression.
fn is_end(rest: &[Token<'_>]) -> bool {
    matches!(rest, [] | [Symbol(b';') | Name(_), ..]) && !matches!(rest, [Name("and" | "or"), ..])
}

/// Returns the module of a `require` between these tokens if its name is a literal, whether it is an argument of `pcall`,
/// and the tokens after it.
fn module<'t, 'c>(before: &[Token<'c>], rest: &'t [Token<'c>]) -> Option<(&'c str, bool, &'t [Token<'c>])> {
    let (literal, is_protected, after) = match (before, rest) {
        ([.., Name("pcall"), Symbol(b'(')], [Symbol(b','), Text(literal), Symbol(b')'), after @ ..]) => {
            (literal, true, after)
        }
        (_, [Text(literal), after @ ..] | [Symbol(b'('), Text(literal), Symbol(b')'), after @ ..]) => {
            (literal, false, after)
        }
        _ => return None,
    };
    Some((literal.trim_matches(['"', '\'', '[', ']', '=']), is_protected, after))
}

/// Returns the regular expression in a call of `function`, if it and its options are literals.
fn pattern<'c>(function: &str, call: &[Token<'c>]) -> Option<Use<'c>> {
    let (_, options_at) = SEARCHES.iter().find(|(name, _)| *name == function)?;
    let mut arguments = Vec::new();
    let mut begin = 1;
    let mut depth = 0;
    // A longer call has a function as its replacement, whose commas could be taken for those of the call.
    for (at, token) in call.iter().enumerate().take(64) {
        depth += i32::from(matches!(token, Symbol(b'(' | b'{' | b'[')))
            - i32::from(matches!(token, Symbol(b')' | b'}' | b']')));
        if depth == 0 || (depth == 1 && *token == Symbol(b',')) {
            arguments.push(call.get(begin..at)?);
            begin = at + 1;
        }
        if depth == 0 {
            return match (arguments.get(1)?, arguments.get(*options_at)) {
                ([Text(literal)], None) => Some(Use::Pattern { literal, options: "''" }),
                ([Text(literal)], Some([Text(options)])) => Some(Use::Pattern { literal, options }),
                _ => None,
            };
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn called_functions_of_kong_and_ngx_are_found() {
        let check = |code: &str, expected: &[&str]| {
            let called =
                uses(code).into_iter().filter_map(|(_, it)| if let Use::Call(name) = it { Some(name) } else { None });
            assert_eq!(called.collect::<Vec<_>>(), expected, "{code}");
        };
        check(
            "kong.response.exit(200, 'a' .. kong.request.get_path())",
            &["kong.response.exit", "kong.request.get_path"],
        );
        check("ngx . say 'a' ngx.say{} kong.log [[x]]", &["ngx.say", "ngx.say", "kong.log"]);
        check("if kong.cache then ngx.var.x = kong.version end", &[]);
        check("ngx.socket.tcp():connect(a.kong.b(), a:kong())", &["ngx.socket.tcp"]);
        check("-- kong.a()\n--[[ kong.b() ]] x = 'kong.c()' .. [=[ kong.d() ]] ]=] .. \"\\\"kong.e()\"", &[]);
        check("local kong = kong kong.a()", &["kong.a"]);
        check("local kong = other kong.a() ngx.b()", &["ngx.b"]);
        check("local function f(a, kong) kong.a() end local b, ngx = f() ngx.a()", &[]);
        check("function kong.own(a) kong.a() end", &["kong.a"]);
        check("local dict = ngx.shared.x dict:get('a')", &["ngx.shared.x"]);
        check("local log = kong.log local err = log.err err('a')", &["kong.log.err"]);
        check("local a = kong.a or f a() local b = kong.b b = f b() local c = kong.c for _, c in f() do c() end", &[]);
    }

    #[test]
    fn literal_modules_and_patterns_are_found_with_their_lines() {
        let code = "require 'a' --[[\n]] require(\"b.c\") require('d' .. e)\npcall(require, 'f')
            ngx.re.sub(f(1, 2), [[x]], '', 'i') ngx.re.find(a, 'y' .. b)";
        let module = |name, is_protected| Use::Module { name, is_protected };
        let pattern = Use::Pattern { literal: "[[x]]", options: "'i'" };
        let found = uses(code).into_iter().filter(|(_, it)| matches!(it, Use::Module { .. } | Use::Pattern { .. }));
        let found: Vec<_> = found.map(|(place, it)| (place.line, it)).collect();
        assert_eq!(found, [(1, module("a", false)), (2, module("b.c", false)), (3, module("f", true)), (4, pattern)]);
    }

    #[test]
    fn only_a_member_of_ngx_var_is_assigned() {
        for (code, is_assigned) in [
            ("local host = ngx.var.host; f({host = host})", false),
            ("local host = ngx.var.host; f {a = 1, host = host}", false),
            ("local host = ngx.var.host; a, host = f()", false),
            ("local var = ngx.var; var.host = 1", true),
            ("f({a = function() ngx.var.host = 1 end})", true),
        ] {
            let assignment = Use::Assignment("host".to_owned());
            assert_eq!(uses(code).iter().any(|(_, it)| *it == assignment), is_assigned, "{code}");
        }
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(code in "(kong|ngx.re.sub|function |local |require|\\PC|[-\\[\\]='\"\\\\.(),]){0,40}") {
            uses(&code);
        }
    }
}
