//! Compiles the blocks, and builds their index. No route, service or plugin is compiled again for that.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_auth::openid_connect::{self, users};
use tidegate_base::pace;
use tidegate_core::plugin::directory::blocks::{BlockIndex, BlockSelector, BlockTally, BlockTarget, BlockTerm};
use tidegate_core::plugin::exchange::external_user::ExternalUser;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kinds::block::Block;
use tidegate_entity::{Entity, Kind};

use crate::compile::CompiledPlugin;
use crate::compile_cache::compile_output;
use crate::compiled_kind::CompiledKind;

/// The blocks of the last build.
#[derive(Clone)]
pub(crate) struct BlockLinks {
    pub(crate) blocks: CompiledKind<CompiledBlock>,
    /// The providers whose users may have a cookie of the plugin `session`, each as a config of `openid-connect`. That
    /// cookie has the id of a user's credential, and no subject.
    providers: Vec<Value>,
}

#[derive(Clone)]
pub(crate) struct CompiledBlock {
    term: BlockTerm,
    tally: Arc<BlockTally>,
    targets: Vec<BlockTarget>,
    /// The subject, if the block has no issuer. All `targets` after the first are then derived from it.
    of_any_provider: Option<Box<str>>,
}

impl BlockLinks {
    pub(crate) fn new() -> Self {
        let blocks = CompiledKind::new(Kind::BLOCKS, |entity, _, _| compile_output(compile(entity)));
        Self { blocks, providers: Vec::new() }
    }

    /// Updates the derived targets after a refresh. Returns whether `index` has another result now.
    pub(crate) fn link(&mut self, plugins: &CompiledKind<CompiledPlugin>) -> bool {
        let providers = plugins.changed().then(|| providers(plugins)).filter(|new| *new != self.providers);
        self.link_with(providers)
    }

    /// As `link`. `providers` is `None` if they have not changed.
    pub(crate) fn link_with(&mut self, providers: Option<Vec<Value>>) -> bool {
        let are_outdated = providers.is_some();
        if !are_outdated && !self.blocks.changed() {
            return false;
        }
        if let Some(providers) = providers {
            self.providers = providers;
        }

        for block in self.blocks.compiled_mut().filter(|block| are_outdated || block.targets.len() == 1) {
            pace::yield_point();
            let Some(subject) = &block.of_any_provider else { continue };
            block.targets.truncate(1);
            // A counter shows the id of a user's credential if it does not have the subject.
            block.targets.extend(subject.parse().ok().map(BlockTarget::Credential));
            block.targets.extend(self.providers.iter().flat_map(|provider| credentials(provider, subject)));
        }
        true
    }

    /// Returns `None` if there are no blocks.
    pub(crate) fn index(&self) -> Option<BlockIndex> {
        let blocks = self.blocks.compiled();
        let mut targets = blocks.flat_map(|block| block.targets.iter().map(|target| (target, block.term))).peekable();
        let tallies = self.blocks.compiled().map(|block| (block.term.id, Arc::clone(&block.tally)));
        targets.peek().is_some().then(|| BlockIndex::new(targets).with_tallies(tallies))
    }
}

fn compile(entity: &Entity) -> Result<CompiledBlock, Box<str>> {
    let Block { id, consumer, subject, issuer, ip, expires_at, .. } = entity.read()?;
    let selector = match (&consumer, &subject) {
        (Some(_), _) => BlockSelector::Consumer,
        (None, Some(_)) => BlockSelector::User,
        (None, None) => BlockSelector::Ip,
    };
    let tally = Arc::new(BlockTally::new(selector));
    let mut targets = match (&subject, &issuer) {
        (Some(subject), Some(issuer)) => credentials(&json!({ "issuer": issuer }), subject).collect(),
        (Some(subject), None) => vec![BlockTarget::Subject(Arc::from(ExternalUser::subject_of(subject)))],
        (None, _) => Vec::new(),
    };
    targets.extend(consumer.map(|consumer| BlockTarget::Consumer(consumer.id)));
    if let Some(ip) = ip {
        targets.push(BlockTarget::Addresses(ip.parse().map_err(String::into_boxed_str)?));
    }

    let until_s = expires_at.map_or(u64::MAX, |end_s| end_s.try_into().unwrap_or(0));
    let of_any_provider = subject.filter(|_| issuer.is_none() && targets.len() == 1).map(Box::from);
    Ok(CompiledBlock { term: BlockTerm { id, until_s }, tally, targets, of_any_provider })
}

fn credentials(provider: &Value, subject: &str) -> impl Iterator<Item = BlockTarget> + use<> {
    let mut ids = users::possible_ids(provider, subject);
    ids.sort_unstable();
    ids.dedup();
    ids.into_iter().map(BlockTarget::Credential)
}

/// Returns the issuers of all instances of `openid-connect`; none without an instance of `session`.
fn providers(plugins: &CompiledKind<CompiledPlugin>) -> Vec<Value> {
    let named = |name: &'static str| {
        let instances = plugins.compiled().filter_map(CompiledPlugin::running).map(|plugin| &plugin.instance);
        instances.filter(move |instance| *instance.name == *name)
    };
    if named("session").next().is_none() {
        return Vec::new();
    }

    let mut providers = Vec::new();
    for cached in named(openid_connect::PLUGIN.declaration.name).filter_map(|it| plugins.cache().get(it.id)) {
        pace::yield_point();
        let doc = cached.entity.doc();
        let issuer = value_at(&doc, "config.issuer");
        let provider = json!({ "issuer": issuer, "issuers_allowed": value_at(&doc, "config.issuers_allowed") });
        if !providers.contains(&provider) {
            providers.push(provider);
        }
    }
    providers
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_entity::catalog::conflicts::EntitiesInForce;
    use tidegate_entity::{Change, Doc};
    use tidegate_proto::Revision;

    use super::*;
    use crate::build::SnapshotBuilder;

    #[test]
    fn blocks_in_their_first_format_apply_and_compile_no_route_again() {
        let sample = include_str!("../../../tests/releases/blocks-1.json");
        let docs: Vec<Doc> = serde_json::from_str(sample).unwrap();
        let blocks = Vec::from_iter(docs.iter().map(|doc| Arc::new(Entity::from_doc(Kind::BLOCKS, doc).unwrap())));
        let changes = |exists: bool| {
            let change = |it: &Arc<Entity>| Change { kind: it.kind(), id: it.id(), entity: exists.then(|| it.clone()) };
            EntitiesInForce::Changes(blocks.iter().map(change).collect())
        };
        let mut builder = SnapshotBuilder::default();
        let (before, _) = builder.update(EntitiesInForce::All(Vec::new()), Revision::default());

        let (blocking, errors) = builder.update(changes(true), Revision::default());
        assert!(errors.is_empty() && blocking.blocks_addresses && Arc::ptr_eq(&before.streams, &blocking.streams));
        let index = blocking.directory.blocks().unwrap();
        let address = "203.0.113.7".parse().unwrap();
        assert_eq!(index.of_consumer(blocks[0].reference("consumer").unwrap(), 1 << 40), Some(blocks[0].id()));
        assert_eq!(index.of_address(address, 1_798_891_199), Some(blocks[2].id()));
        assert_eq!(index.of_address(address, 1_798_891_200), None);

        let (after, _) = builder.update(changes(false), Revision::default());
        assert!(after.directory.blocks().is_none() && !after.blocks_addresses);
    }
}
