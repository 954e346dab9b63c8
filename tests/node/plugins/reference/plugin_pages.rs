//! docs/reference/plugins.md and one page for each category, from the declarations, descriptions and examples.

use tidegate_core::plugin::tools::response_cache::{BODY_BYTES_MAX, CACHE_BYTES_MAX};
use tidegate_entity::declare::{RecordSchema, Replacement};
use tidegate_entity::descriptions::nested_fields;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::labels::Labels;
use tidegate_plugins::bundled::{PLUGINS, declarations};
use tidegate_plugins::descriptions::{has_effect_in_plugin, of_plugin};

use crate::plugins::reference::examples::PluginExample;
use crate::plugins::reference::field_table::{NOTATION, field_table};
use crate::plugins::reference::{assert_current, list_in_words, row, table_head};

/// The name and the title of each page, and the folders in `crates` that have its plugins.
const CATEGORIES: &[(&str, &str, &[&str])] = &[
    ("auth", "Authentication plugins", &["auth/src"]),
    ("security", "Security plugins", &["plugins/src/security"]),
    ("traffic", "Rate limiting and traffic control plugins", &["plugins/src/traffic"]),
    ("transform", "Request and response transformation plugins", &["plugins/src/transform"]),
    ("logging", "Logging plugins", &["plugins/src/logging"]),
    ("monitoring", "Metrics and tracing plugins", &["plugins/src/monitoring"]),
    ("serverless", "Serverless and Lua function plugins", &["plugins/src/serverless", "lua/src"]),
    ("ai", "AI gateway plugins", &["ai/src"]),
];

const INTRODUCTION: &str = "\
# Plugin reference

A plugin adds one behavior to the requests that pass through the gateway, such as checking an API key or limiting their rate.
All plugins below are built into the binary, and a plugin does nothing until you add it to your configuration.
[How plugins apply](../concepts/plugins.md) explains where you can add a plugin, and which instance applies to a request.

Each name links to a complete example and to the fields of the plugin's `config`. A running node serves the same
descriptions at `/schemas/plugins/NAME` of the Admin API. If you come from Kong, also read
[the differences from Kong's plugins](kong-differences.md).

## Plugins by category

";

const ORDER: &str = "
## Plugins in the order in which they run

Plugins with a higher priority run first. For example, `key-auth` identifies the consumer before `rate-limiting` counts the
request.

";

const WITHOUT_LABELS: &str = "
## Plugins that cannot have labels

All other plugins can run several times for a request, under names with [labels](../concepts/plugins.md#labels).

";

const ABOUT_EXAMPLES: &str = "\
Each plugin has an example that starts from an empty gateway. Either send its `curl` commands to the Admin API, or load its
YAML as a [declarative file](../../start/declarative.md). Replace the hosts that end in `.internal` or `example.com` with your
own. The table after the example lists the fields of the plugin's `config`. For plugins of other categories, see the
[list of all plugins](../plugins.md).
";

const WITHOUT_EFFECT: &str =
    "The following fields have no effect. They are accepted so that configurations from Kong load.";

#[test]
fn the_reference_of_plugins_is_current() {
    let examples = PluginExample::all();
    let page_of = |name: &str| category(&examples[name]);
    let link = |name: &str| format!("[`{name}`](plugins/{}.md#{name})", page_of(name));

    let mut index = INTRODUCTION.to_owned() + &table_head(&["category", "plugins"]);
    for (page, title, _) in CATEGORIES {
        let mut plugins = Vec::from_iter(PLUGINS.iter().map(|plugin| plugin.declaration));
        plugins.retain(|plugin| page_of(plugin.name) == *page);
        plugins.sort_by_key(|plugin| plugin.name);
        let links = Vec::from_iter(plugins.iter().map(|plugin| link(plugin.name)));
        index += &row(&[&format!("[{title}](plugins/{page}.md)"), &links.join(", ")]);

        let mut text = format!("# {title}\n\n{}\n{ABOUT_EXAMPLES}\n{NOTATION}", contents(&plugins));
        text.extend(plugins.iter().map(|plugin| section(plugin, &examples[plugin.name])));
        assert_current(&format!("docs/reference/plugins/{page}.md"), &text);
    }

    index += ORDER;
    index += &table_head(&["plugin", "priority", "purpose"]);
    for PluginDeclaration { name, priority, .. } in PLUGINS.iter().map(|plugin| plugin.declaration) {
        index += &row(&[&link(name), &priority.to_string(), of_plugin(name, "").unwrap()]);
    }
    index += WITHOUT_LABELS;
    index += &refused_labels(link);
    assert_current("docs/reference/plugins.md", &index);
}

/// Returns a table with a row for each reason why plugins cannot have labels.
fn refused_labels(link: impl Fn(&str) -> String) -> String {
    let declarations = declarations();
    let bundled = PLUGINS.iter().map(|it| (declarations.labels(it.declaration.name), link(it.declaration.name)));

    let mut by_reason: Vec<(&str, Vec<String>)> = Vec::new();
    for (labels, plugin) in bundled.chain([(Labels::CUSTOM, "[Custom plugins](lua.md)".to_owned())]) {
        let Labels::Refused(reason) = labels else { continue };
        match by_reason.iter_mut().find(|(other, _)| *other == reason) {
            Some((_, plugins)) => plugins.push(plugin),
            None => by_reason.push((reason, vec![plugin])),
        }
    }

    let mut table = table_head(&["plugins", "a plugin cannot have a label, because"]);
    table.extend(by_reason.iter().map(|(reason, plugins)| row(&[&plugins.join(", "), reason])));
    table
}

/// Returns the page whose folders have an example.
fn category(example: &PluginExample) -> &'static str {
    let has_example = |folder: &&str| example.source.starts_with(&format!("crates/{folder}/"));
    let found = CATEGORIES.iter().find(|(_, _, folders)| folders.iter().any(has_example));
    found.unwrap_or_else(|| panic!("add the folder of {} to CATEGORIES", example.source)).0
}

/// Returns the table with which a page begins.
fn contents(plugins: &[&PluginDeclaration]) -> String {
    let mut table = table_head(&["plugin", "purpose"]);
    for PluginDeclaration { name, .. } in plugins {
        table += &row(&[&format!("[`{name}`](#{name})"), of_plugin(name, "").unwrap()]);
    }
    table
}

fn section(plugin: &PluginDeclaration, example: &PluginExample) -> String {
    let PluginDeclaration { name, priority, scopes, config, .. } = plugin;
    let purpose = of_plugin(name, "").unwrap();
    let order = format!("Its [priority](../plugins.md#plugins-in-the-order-in-which-they-run) is {priority}.");
    let mut text = format!("\n## {name}\n\n{purpose}\n\n{} {order}\n\n{}", about_scopes(scopes), example.markdown());

    let fields = nested_fields(config.fields);
    let table = |shown| field_table(shown, &fields, |path| of_plugin(name, path));
    let (effective, inert): (Vec<_>, Vec<_>) =
        fields.iter().cloned().partition(|(path, _)| has_effect_in_plugin(name, path));
    text += &format!("\n**Fields of `config`:**\n\n{}", table(&effective));
    if !inert.is_empty() {
        text += &format!("\n{WITHOUT_EFFECT}\n\n{}", table(&inert));
    }

    for note in old_names(config).into_iter().chain(bounds(name)) {
        text += &format!("\n{note}\n");
    }
    text
}

fn about_scopes(scopes: &[&str]) -> String {
    if scopes.is_empty() {
        return "You can only apply this plugin globally, to all requests.".to_owned();
    }
    let scopes = Vec::from_iter(scopes.iter().map(|scope| scope.replace('_', " ")));
    format!("You can apply this plugin globally, or to a {}.", list_in_words(&scopes, "or"))
}

/// Returns a paragraph about the names that a config accepts beside its fields.
fn old_names(config: &RecordSchema) -> Option<String> {
    let names = config.shorthands.iter().map(|old| match old.replacement {
        Replacement::Alias { path, .. } => format!("`{}` for `{}`", old.name, path.join(".")),
        Replacement::Renamed { name, .. } => format!("`{}` for `{name}`", old.name),
        Replacement::Expand(_) => format!("`{}`", old.name),
    });
    let names: Vec<String> = names.collect();
    (!names.is_empty()).then(|| {
        format!("The plugin also accepts these field names from older versions of Kong: {}.", names.join(", "))
    })
}

/// Returns a paragraph about the bounds of a plugin that no field sets.
fn bounds(name: &str) -> Option<String> {
    let (cache_mib, body_mib) = (CACHE_BYTES_MAX >> 20, BODY_BYTES_MAX >> 20);
    (name == "proxy-cache").then(|| {
        format!(
            "All instances of the plugin on a node share one cache. By default, the cache holds at most {cache_mib} MiB, and \
             stores bodies of up to {body_mib} MiB."
        )
    })
}
