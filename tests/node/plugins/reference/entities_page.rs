//! docs/reference/entities.md, from the declarations and descriptions of the kinds of entities.

use std::collections::BTreeSet;

use tidegate_entity::Kind;
use tidegate_entity::declare::{Field, FieldType, OnDelete};
use tidegate_entity::descriptions::{nested_fields, of_kind};
use tidegate_entity::kinds::credentials::keyauth_credential::{self, HASH_KEY, KEY_HINT, LAST_USED_AT};

use crate::plugins::reference::field_table::{NOTATION, field_table};
use crate::plugins::reference::{assert_current, code_list, list_in_words, row, table_head};

const INTRODUCTION: &str = "\
# Entities

An entity is one object in the gateway's configuration, such as a service, a route or a consumer. You create entities through
the [Admin API](admin-api.md), or list them in a [declarative file](../start/declarative.md), and they have the same fields in
both places. This page lists the fields of each kind of entity. If the terms are new to you, first read
[how they fit together](../concepts/gateway.md).

These commands create a service and a route, and then change a field of the route:

```sh
curl localhost:8001/services -d name=orders -d url=http://orders.internal:8080
curl localhost:8001/services/orders/routes -d name=orders -d 'paths[]=/orders'
curl -X PATCH localhost:8001/routes/orders -d strip_path=false
```

Each Admin API path below is a collection: `GET` lists its entities, and `POST` creates one. To read, change, replace or
delete one entity, append its id or name to the path, and use `GET`, `PATCH`, `PUT` or `DELETE`. As in the
commands above, a name can also replace `{id}` in the middle of a path.

A field of the type *reference* points to another entity, as in `\"service\": {\"id\": \"UUID\"}`. You can leave the reference out
if you create the entity below the other entity's path, or nest it in the other entity in a file.

";

/// The name and the heading of each kind in the order of the page, with a paragraph that follows its description.
const SECTIONS: &[(&str, &str, &str)] = &[
    (
        "services",
        "Services",
        "Set either `url`, or `host` with the other parts of the address. The TLS fields need a `protocol` with TLS. \
         [Tags](tags.md) explains the tags that change connections.",
    ),
    (
        "routes",
        "Routes",
        "An HTTP route needs at least one of `paths`, `hosts`, `methods`, `headers` and `snis`, and a request must match \
         all of these fields that are set. [Routing](../concepts/routing.md) explains which route wins if several match, \
         and which path your app receives. For gRPC routes, `strip_path` is always false.",
    ),
    (
        "consumers",
        "Consumers",
        "To let a consumer authenticate, give it a credential, such as an [API key](#api-keys).",
    ),
    ("consumer_groups", "Consumer groups", "To add a consumer to a group, create a [membership](#group-memberships)."),
    (
        "consumer_group_consumers",
        "Group memberships",
        "To create a membership, post `consumer=NAME` to `/consumer_groups/{group}/consumers`. In a declarative file, the \
         shortest form is `groups: [{name: GROUP}]` in the consumer.",
    ),
    (
        "plugins",
        "Plugins",
        "A plugin without `route`, `service`, `consumer` and `consumer_group` is global. The [plugin reference](plugins.md) \
         has the `config` of each plugin, and [How plugins apply](../concepts/plugins.md) explains which instance applies to a request.",
    ),
    ("upstreams", "Upstreams", "The guide to [load balancing](../traffic/upstreams.md) has complete examples."),
    ("targets", "Targets", ""),
    ("certificates", "Certificates", "The guide to [certificates](../access/certificates.md) shows how to upload one."),
    ("snis", "SNIs", ""),
    ("ca_certificates", "CA certificates", ""),
    ("vaults", "Vaults", "References of the form `{vault://env/NAME}` work without any vault entity."),
    (
        "keyauth_credentials",
        "API keys",
        "In this and the following credentials, a name or secret can also be a reference such as `{vault://env/NAME}`. \
         `last_used_at` is read-only.",
    ),
    ("basicauth_credentials", "Basic auth credentials", ""),
    ("jwt_secrets", "JWT credentials", ""),
    ("hmacauth_credentials", "HMAC credentials", ""),
    ("mtls_auth_credentials", "Mutual TLS credentials", ""),
    ("oauth2_credentials", "OAuth 2.0 applications", ""),
    ("acls", "ACL groups", ""),
    ("blocks", "Blocks", "[Blocks in detail](blocks.md) explains which requests are refused, and what lifts a block."),
    ("strict_weights", "Strict weights", "[Strict limits](../limits/strict.md) explains when you need them."),
    ("key_sets", "Key sets", ""),
    ("keys", "Keys", ""),
    ("filter_chains", "Filter chains", ""),
    ("oauth2_tokens", "OAuth 2.0 tokens", WRITTEN_BY_GATEWAY),
    ("oauth2_authorization_codes", "OAuth 2.0 authorization codes", WRITTEN_BY_GATEWAY),
    ("sessions", "Sessions", WRITTEN_BY_GATEWAY),
    ("acme_storage", "ACME storage", WRITTEN_BY_GATEWAY),
    ("automatic_weights", "Automatic weights", ""),
    ("limit_credits", "Limit credits", "The gateway writes one when you [correct a counter](../limits/counters.md)."),
    ("cache_purges", "Cache purges", "The gateway writes one when you [purge the cache](../traffic/cache.md)."),
];

const WRITTEN_BY_GATEWAY: &str = "The plugin creates these entities itself.";

/// Fields that the gateway fills in. They end each table.
const GENERATED_FIELDS: &[&str] = &["id", "created_at", "updated_at"];

#[test]
fn the_reference_of_entities_is_current() {
    let listed = BTreeSet::from_iter(SECTIONS.iter().map(|(name, ..)| *name));
    assert_eq!(listed, Kind::all().iter().map(|kind| kind.name).collect(), "SECTIONS must have all kinds");

    let mut page = format!("{INTRODUCTION}{NOTATION}\n{}", table_head(&["entity", "what it is"]));
    for (name, heading, _) in SECTIONS {
        let anchor = heading.to_lowercase().replace(' ', "-").replace('.', "");
        page += &row(&[&format!("[{heading}](#{anchor})"), of_kind(name, "").unwrap()]);
    }
    for (name, heading, paragraph) in SECTIONS {
        let about = format!("{} {paragraph}", of_kind(name, "").unwrap());
        let kind = Kind::named(name).unwrap();
        page += &format!("\n## {heading}\n\n{}\n\n{}{}", about.trim_end(), facts(kind), table(kind));
    }
    assert_current("docs/reference/entities.md", &page);
}

/// Returns a list of the places where the entities are written, and of the effects of deletions.
fn facts(kind: Kind) -> String {
    let facts = admin_paths(kind).into_iter().chain(place_in_files(kind)).chain(deletions(kind));
    let list: String = facts.map(|fact| format!("- {fact}\n")).collect();
    if list.is_empty() { list } else { list + "\n" }
}

fn admin_paths(kind: Kind) -> Option<String> {
    let own = kind.path.map(|path| format!("`/{path}`"));
    let parents = references(kind).filter(|_| !kind.nested_path.is_empty());
    let nested = parents.filter_map(|(_, parent, _)| Some(format!("`/{}/{{id}}/{}`", parent.path?, kind.nested_path)));
    let paths = Vec::from_iter(own.into_iter().chain(nested));

    let key = kind.endpoint_key.map(|field| format!(" In a path, the entity's `{field}` can replace its id."));
    let nested_key =
        kind.nested_key.map(|field| format!(" Below its parent, the entity's `{field}` can replace its id."));
    let key = key.or(nested_key).unwrap_or_default();
    (!paths.is_empty()).then(|| format!("Admin API: {}.{key}", list_in_words(&paths, "or")))
}

fn place_in_files(kind: Kind) -> Option<String> {
    if !kind.exported || kind.unsupported.is_some() {
        return None;
    }

    let mut text = format!("Declarative file: the list `{}`, at the top level", kind.name);
    let parents = references(kind).filter(|(_, parent, _)| parent.field(kind.name).is_none());
    let parents = Vec::from_iter(parents.map(|(_, parent, _)| code_list([parent.name])));
    if !parents.is_empty() {
        text += &format!(" or nested in an entry of {}", list_in_words(&parents, "or"));
    }
    let ttl = if kind.ttl { " In a file, `ttl` is the Unix time at which the entity expires." } else { "" };
    Some(format!("{text}.{ttl}"))
}

fn deletions(kind: Kind) -> impl Iterator<Item = String> {
    [OnDelete::Cascade, OnDelete::Restrict].into_iter().filter_map(move |effect| {
        let with_effect = references(kind).filter(|(.., on_delete)| *on_delete == effect);
        let fields = Vec::from_iter(with_effect.map(|(field, ..)| code_list([field])));
        let named = list_in_words(&fields, "or");
        (!fields.is_empty()).then(|| match effect {
            OnDelete::Cascade => format!("This entity is deleted when you delete its {named}."),
            OnDelete::Restrict => format!("While this entity exists, you cannot delete its {named}."),
        })
    })
}

/// Returns the name of each field that refers to another entity, with the kind of that entity.
fn references(kind: Kind) -> impl Iterator<Item = (&'static str, Kind, OnDelete)> {
    kind.declaration().fields.iter().filter_map(|field| match field.field_type {
        FieldType::Foreign { kind, on_delete } => Some((field.name, Kind::named(kind)?, on_delete)),
        _ => None,
    })
}

fn table(kind: Kind) -> String {
    let shorthands =
        kind.shorthands.iter().map(|short| Field { field_type: short.field_type, ..Field::string(short.name) });
    let shorthands = Vec::from_iter(shorthands);
    let undeclared = undeclared_fields(kind);

    let mut fields = Vec::from_iter(shorthands.iter().map(|field| (field.name.to_owned(), field)));
    fields.extend(nested_fields(kind.extended.unwrap_or(kind.declaration()).fields));
    fields.extend(undeclared.iter().map(|field| (field.name.to_owned(), field)));
    fields.sort_by_key(|(path, _)| GENERATED_FIELDS.contains(&path.as_str()));
    field_table(&fields, &fields, |path| of_kind(kind.name, path))
}

/// Returns the fields that the Admin API adds to the declared ones.
fn undeclared_fields(kind: Kind) -> Vec<Field> {
    static NAME: Field = Field::string("");
    let mut fields = Vec::from_iter(kind.child_lists.iter().map(|list| Field::array(list.field, &NAME)));
    if kind.ttl {
        fields.push(Field::integer("ttl"));
    }
    if kind.has_hashable_key() {
        fields.extend([Field::string(keyauth_credential::NAME), Field::boolean(HASH_KEY)]);
        fields.extend([Field::string(KEY_HINT), Field::integer(LAST_USED_AT)]);
    }
    fields
}
