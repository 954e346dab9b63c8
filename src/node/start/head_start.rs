//! What a successor does while its predecessor serves: it loads and compiles the configuration, and loads the counts.
//! After the release it reads only what has changed since.

use std::fs::File;
use std::io::BufReader;

use tidegate_base::clock::unix_ms;
use tidegate_base::pace;
use tidegate_core::listen::chain::trusted::TrustedCertificates;
use tidegate_entity::catalog::Catalog;
use tidegate_store::ledger::Ledger;

use crate::node::handover::node_ownership::NodeOwnership;
use crate::node::handover::protocol::{LentState, StoreIdentity};
use crate::node::process::control;
use crate::node::start::groundwork::{Groundwork, ProcessParts};
use crate::node::stores;
use crate::node::tasks::key_uses::KeyUseMap;
use crate::settings::Settings;
use crate::settings::database::Database;

/// Time in ms without a connection after which a successor has to catch up before it serves. From 5 s on, peers suspect
/// the node, and confirm revocations without it.
const ABSENCE_MAX_MS: u64 = 3_000;

pub(super) struct HeadStart {
    groundwork: Groundwork,
    /// Whether the declarative configuration is the one that the predecessor had saved.
    is_from_saved_file: bool,
}

impl HeadStart {
    /// Returns `None` without a predecessor that lends its configuration, or if that is in another store.
    pub(super) async fn take(
        settings: &Settings,
        process: &ProcessParts,
        ownership: &mut NodeOwnership,
    ) -> Result<Option<Self>, String> {
        if !ownership.is_on_trial() || !control::lends_configuration(&settings.node.prefix) {
            return Ok(None);
        }

        let plugins = settings.node.enabled_plugins();
        let (opened, pipe, is_from_saved_file) = if matches!(settings.database, Database::Off(_)) {
            let (lent, _) = borrow(ownership, StoreIdentity::declarative()).await?;
            let settings = if lent.keeps_configuration { &settings.without_declarative_file() } else { settings };
            (stores::open_unclaimed(settings, &plugins).await?, None, !settings.has_declarative_file())
        } else {
            let opened = stores::open_unclaimed(settings, &plugins).await?;
            let (_, pipe) = borrow(ownership, StoreIdentity::of(&**opened.ledger.store())).await?;
            if pipe.is_none() {
                return Ok(None);
            }
            (opened, pipe, false)
        };

        let mut groundwork = compile(Groundwork::new(settings, process, opened)?, pipe).await?;
        // Once more, so that the changes during the long first round are not left for the pause.
        let (_, pipe) = borrow(ownership, store_of(&groundwork)).await?;
        groundwork.counts.load_rest();
        groundwork.key_uses = KeyUseMap::read_ahead(&settings.node.prefix);
        // The workers would read these hundreds of files during the pause.
        drop(TrustedCertificates::of_system_and(Vec::new()));
        Ok(Some(Self { groundwork: compile(groundwork, pipe).await?, is_from_saved_file }))
    }

    /// To be called after the release. Returns `None` if the node has to start from its files instead.
    pub(super) async fn finish(self, ownership: &mut NodeOwnership) -> Result<Option<Groundwork>, String> {
        let Self { mut groundwork, is_from_saved_file } = self;
        let (lent, pipe) = borrow(ownership, store_of(&groundwork)).await?;
        let ledger = &groundwork.opened.ledger;
        let is_replaced = match is_from_saved_file {
            true => lent.is_same_store && lent.revision != ledger.read(Catalog::revision),
            false => ownership.legacy.keeps_configuration && !ledger.store().writable(),
        };
        if is_replaced {
            groundwork.plugin_tasks.stop();
            return Ok(None);
        }

        read_update(ledger, pipe)?;
        ledger.store().claim().await.map_err(|error| error.to_string())?;
        groundwork.counts.load_rest();
        groundwork.is_current = unix_ms().abs_diff(ownership.legacy.left_ms) < ABSENCE_MAX_MS;
        Ok(Some(groundwork))
    }
}

/// Applies an update and compiles it, with a lower priority than the requests of the predecessor. Both on one thread, so
/// that the compiled forms reuse the memory that reading has freed.
async fn compile(mut groundwork: Groundwork, pipe: Option<File>) -> Result<Groundwork, String> {
    let work = move || {
        read_update(&groundwork.opened.ledger, pipe)?;
        groundwork.publisher.compile_ahead();
        Ok(groundwork)
    };
    pace::run_in_background(work).await.map_err(|error| format!("cannot build the configuration: {error}"))?
}

async fn borrow(ownership: &mut NodeOwnership, store: StoreIdentity) -> Result<(LentState, Option<File>), String> {
    ownership.borrow_configuration(store).await.map_err(|error| error.to_string())
}

fn read_update(ledger: &Ledger, pipe: Option<File>) -> Result<(), String> {
    let read = pipe.map_or(Ok(()), |pipe| ledger.read_update(&mut BufReader::new(pipe)));
    read.map_err(|error| format!("cannot get the configuration from the old process: {error}"))
}

fn store_of(groundwork: &Groundwork) -> StoreIdentity {
    StoreIdentity::of(&**groundwork.opened.ledger.store())
}
