//! The first step to a new plugin entity: choosing the plugin.

use maud::html;
use tidegate_admin_http::query::link;
use tidegate_plugins::descriptions::of_plugin;
use tidegate_plugins::installed;

use crate::console::page::Page;
use crate::console::pages::config::form::controls::sentence;
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::plugin_groups::PLUGIN_GROUPS;
use crate::console::pages::config::stored::page_below;
use crate::console::pages::paging::search_form;
use crate::console::parts;
use crate::console::visit::Visit;

/// Lists the plugins that allow the scopes in the query, by purpose. The search `q` finds words in their names, sentences
/// and headings.
pub(super) fn page(visit: &Visit, view: &KindView) -> Page {
    let scopes: Vec<_> = view.references().filter_map(|(field, _)| Some((field, visit.argument(field)?))).collect();
    let plugins = visit.handles().plugins.iter();
    let allowed = plugins.filter(|plugin| scopes.iter().all(|(field, _)| plugin.scopes.contains(field)));
    let mut groups = grouped(allowed.map(|plugin| plugin.name));
    let search = visit.argument("q").unwrap_or_default();
    for (heading, names) in &mut groups {
        names.retain(|name| {
            let text = format!("{heading} {name} {}", of_plugin(name, "").unwrap_or_default()).to_lowercase();
            search.split_whitespace().all(|word| text.contains(&word.to_lowercase()))
        });
    }
    groups.retain(|(_, names)| !names.is_empty());
    let path = format!("{}/new", view.list_path());
    let href = |plugin: Option<&str>| {
        let scopes = scopes.iter().map(|(field, id)| (*field, Some(*id)));
        link(&path, &Vec::from_iter([("plugin", plugin)].into_iter().chain(scopes)))
    };
    let content = html! {
        (search_form(visit, &path, "Name or purpose of a plugin", &scopes))
        @for (heading, names) in &groups {
            section.kinds {
                h2 { (heading) }
                ul.tiles {
                    @for &name in names {
                        li.tile {
                            div.head { a href=(href(Some(name))) { (name) } }
                            p.hint { (sentence(of_plugin(name, "").unwrap_or_default())) }
                        }
                    }
                }
            }
        }
        @if groups.is_empty() {
            (parts::empty("Nothing found", html! { "Try fewer words, or " a href=(href(None)) { "list all plugins" } "." }))
        }
    };
    page_below(view, "New plugin".to_owned(), content)
}

/// Returns the plugins by heading. Custom ones come first, and those that this version cannot run last.
fn grouped(names: impl Iterator<Item = &'static str>) -> Vec<(&'static str, Vec<&'static str>)> {
    let (running, stored): (Vec<&str>, Vec<&str>) = names.partition(|name| installed::can_run(name));
    let is_custom = |name: &&str| PLUGIN_GROUPS.iter().all(|(_, group)| !group.contains(name));
    let mut groups = vec![("Custom plugins", running.iter().copied().filter(is_custom).collect())];
    for (heading, group) in PLUGIN_GROUPS {
        groups.push((*heading, group.iter().copied().filter(|name| running.contains(name)).collect()));
    }
    groups.push(("Plugins that this version cannot run", stored));
    groups
}
