//! The file and the tally of the keeper.

use std::io;
use std::sync::Arc;

use tidegate_base::problems::ProblemBoard;
use tidegate_cluster::core::view::Cluster;
use tidegate_limits::books::CountBook;
use tidegate_limits::keeper::KeeperHost;
use tidegate_store::counts::CountFile;

pub(super) struct NodeHost {
    pub file: CountFile,
    pub cluster: Arc<dyn Cluster>,
    pub problems: Arc<ProblemBoard>,
}

impl NodeHost {
    fn report(&self, written: io::Result<()>) -> bool {
        let sentence = |error| {
            format!(
                "cannot write the counts of rate limits to the file 'counts' under prefix: {error}: repair the disk, or a restart loses them"
            )
        };
        self.problems.update("counts_disk", written.as_ref().err().map(sentence));
        written.is_ok()
    }
}

impl KeeperHost for NodeHost {
    fn take_received(&mut self) -> CountBook {
        self.cluster.take_received_counts()
    }

    fn use_book(&mut self, book: Arc<CountBook>, changed: &CountBook) {
        self.cluster.use_count_book(book, changed);
    }

    fn has_peer_slots(&self) -> bool {
        self.cluster.has_peer_slots()
    }

    fn is_file_full(&self) -> bool {
        !self.file.is_open() || self.file.is_full()
    }

    fn append(&mut self, books: &[CountBook]) -> bool {
        let written = self.file.append(books);
        self.report(written)
    }

    fn rewrite(&mut self, book: &CountBook) -> bool {
        let written = self.file.rewrite(book);
        self.report(written)
    }
}
