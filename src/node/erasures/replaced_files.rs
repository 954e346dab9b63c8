//! Removes erased customers from the configurations that `undone_changes` has saved. All functions block.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use tidegate_base::clock::unix_s;
use tidegate_base::durable_file;
use tidegate_entity::declarative;
use tidegate_entity::erasure::eraser::NameEraser;
use tidegate_entity::kind::plugin_declaration::Plugins;
use uuid::Uuid;

use crate::node::tasks::undone_changes::saved_files;

pub(super) fn clear(prefix: &Path, customers: &BTreeSet<Uuid>, plugins: &Plugins) -> io::Result<()> {
    for path in saved_files(prefix)?.into_iter().map(|name| prefix.join(name)) {
        let text = fs::read_to_string(&path)?;
        let words = text.split(|character: char| !character.is_ascii_hexdigit() && character != '-');
        if !words.filter_map(|word| word.parse().ok()).any(|id: Uuid| customers.contains(&id)) {
            continue;
        }

        match without(&text, customers, plugins) {
            Some(cleared) if cleared == text => {}
            Some(cleared) => durable_file::replace(&path, cleared.as_bytes())?,
            None => tracing::warn!("{} has an erased customer, and is not valid any more: delete it", path.display()),
        }
    }
    Ok(())
}

fn without(text: &str, customers: &BTreeSet<Uuid>, plugins: &Plugins) -> Option<String> {
    let entities = declarative::load(text.as_bytes(), plugins, unix_s()).ok()?.entities();
    let eraser = NameEraser::new(customers.clone(), &entities);
    let kept = entities.into_iter().filter_map(|entity| eraser.change(&entity).map_or(Some(entity), |it| it.entity));

    // The list of undone changes loses all names, because it does not show whose an entity was.
    let comments = text.lines().take_while(|line| line.starts_with('#'));
    let comments: Vec<_> = comments.map(|line| line.split_once(" \"").map_or(line, |(start, _)| start)).collect();
    Some(format!("{}\n{}", comments.join("\n"), declarative::export(&Vec::from_iter(kept), plugins)))
}
