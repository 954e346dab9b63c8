//! The first step to a new plugin entity: choosing the plugin.

use maud::html;
use tidegate_plugins::descriptions::of_plugin;
use tidegate_plugins::installed;

use crate::console::page::Page;
use crate::console::pages::config::form::controls::sentence;
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::stored::page_below;
use crate::console::visit::Visit;
use crate::message::query::link;

/// Lists the plugins that allow the scopes in the query. Those that this version cannot run come last.
pub(super) fn page(visit: &Visit, view: &KindView) -> Page {
    let scopes = view.references().map(|(field, _)| (field, visit.argument(field)));
    let scopes: Vec<_> = scopes.filter(|(_, id)| id.is_some()).collect();
    let plugins = visit.handles().plugins.iter();
    let allowed = plugins.filter(|plugin| scopes.iter().all(|(field, _)| plugin.scopes.contains(field)));
    let mut names: Vec<&str> = allowed.map(|plugin| plugin.name).collect();
    names.sort_unstable();
    let (running, stored): (Vec<&str>, Vec<&str>) = names.into_iter().partition(|name| installed::can_run(name));
    let path = format!("{}/new", view.list_path());
    let content = html! {
        @for (heading, names) in [("Choose a plugin", running), ("Plugins that this version cannot run", stored)] {
            @if !names.is_empty() {
                section.kinds {
                    h2 { (heading) }
                    ul.tiles {
                        @for name in names {
                            @let arguments = [&[("plugin", Some(name))][..], &scopes[..]].concat();
                            li.tile {
                                div.head { a href=(link(&path, &arguments)) { (name) } }
                                p.hint { (sentence(of_plugin(name, "").unwrap_or_default())) }
                            }
                        }
                    }
                }
            }
        }
    };
    page_below(view, "New plugin".to_owned(), content)
}
