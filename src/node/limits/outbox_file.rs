//! Saves the messages about quotas that are not delivered yet, as a map that no peer pulls.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tidegate_limits::counter::Counters;

use crate::node::maps::driver::SharedMap;
use crate::node::maps::file::{MapFile, StoredMap, load};
use crate::node::maps::pacer::{MapPace, Sources};

const FILE_NAME: &str = "quota-messages.json";

pub(in crate::node) struct OutboxFile {
    counters: Arc<Counters>,
    file: MapFile,
}

impl OutboxFile {
    pub(in crate::node) fn open(prefix: &Path, counters: &Arc<Counters>) -> Arc<Self> {
        let map = Self { counters: counters.clone(), file: MapFile::new(prefix, FILE_NAME) };
        load(&map);
        Arc::new(map)
    }
}

impl StoredMap for OutboxFile {
    fn file(&self) -> &MapFile {
        &self.file
    }

    fn version(&self) -> u64 {
        self.counters.outbox().version()
    }

    fn decode(&self, content: &[u8]) -> bool {
        let Ok(messages) = serde_json::from_slice(content) else { return false };
        self.counters.outbox().restore(messages);
        true
    }

    fn encode(&self, file: &mut dyn Write) -> io::Result<()> {
        Ok(serde_json::to_writer(file, &self.counters.outbox().saved())?)
    }
}

#[async_trait]
impl SharedMap for OutboxFile {
    fn pace(&self) -> MapPace {
        MapPace::DEFAULT
    }

    fn changes(&self) -> BoxStream<'_, ()> {
        stream::repeat(()).then(|()| self.counters.outbox().changed()).boxed()
    }

    fn is_active(&self) -> bool {
        false
    }

    fn sources(&self) -> Sources {
        Sources::new()
    }

    async fn pull(&self, _peer: &str) -> bool {
        true
    }
}
