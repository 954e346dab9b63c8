//! Reads and writes the only entity of the kind `automatic_weights`.

use serde_json::{Value, json};
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::automatic_weights::{AutomaticWeights, ENTITY_ID};
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_entity::{Doc, Kind};
use tidegate_limits::escrow::weights::ClusterWeights;

pub fn read(draft: &Draft<'_>) -> Option<AutomaticWeights> {
    read_whole(draft).map(|weights| weights.listed)
}

pub fn read_whole(draft: &Draft<'_>) -> Option<ClusterWeights> {
    serde_json::from_value(Value::Object(draft.get(Kind::AUTOMATIC_WEIGHTS, ENTITY_ID)?.doc())).ok()
}

pub fn write(draft: &mut Draft<'_>, weights: &AutomaticWeights, now_s: i64) -> Result<(), Rejection> {
    write_whole(draft, &weights.clone().into(), now_s)
}

pub fn write_whole(draft: &mut Draft<'_>, weights: &ClusterWeights, now_s: i64) -> Result<(), Rejection> {
    let doc: Doc = json!(weights).as_object().cloned().unwrap_or_default();
    let intent = Intent::Replace { id: Some(ENTITY_ID) };
    draft.put(prepare_standalone(Kind::AUTOMATIC_WEIGHTS, doc, intent, &Plugins::default(), now_s)?).map(drop)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tidegate_entity::catalog::Catalog;

    use super::*;

    #[test]
    fn weights_are_read_as_they_were_written() {
        let catalog = Catalog::default();
        let mut draft = Draft::new(&catalog, 1);
        assert_eq!(read(&draft), None);
        let nodes = [("fra.1".to_owned(), 1_795_519_380_000)].into();
        for weights in [AutomaticWeights { number: 1, nodes, ..Default::default() }, AutomaticWeights::default()] {
            write(&mut draft, &weights, 1).unwrap();
            assert_eq!(read(&draft), Some(weights));
        }
    }
}
