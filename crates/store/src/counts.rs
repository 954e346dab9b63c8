//! The file in which a node keeps its count books.
//!
//! It is a log: small books with the latest changes are appended, and from time to time the merge of all books replaces
//! them. Not a B-tree with an entry per counter, because keys are hashes, so each change would rewrite a page.

use std::fs;
use std::io;
use std::path::Path;

use tidegate_base::appended_file::AppendedFile;
use tidegate_limits::books::CountBook;

/// The first bytes of the file, with the version of its format.
const HEADER: &[u8] = b"tidegate counts 1\n";

/// The file `counts`: a header, and encoded books.
pub struct CountFile(AppendedFile);

/// What a process found in the file.
#[derive(Default)]
pub struct FoundCounts {
    pub books: Vec<CountBook>,
    /// Why books are missing.
    pub defect: Option<String>,
}

impl CountFile {
    pub fn new(prefix: &Path) -> Self {
        Self(AppendedFile::new(prefix.join("counts")))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Reads all intact books. A missing file has none.
    pub fn load(&self) -> FoundCounts {
        let defective = |defect: String| FoundCounts { books: Vec::new(), defect: Some(defect) };
        let bytes = match fs::read(self.path()) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return FoundCounts::default(),
            Err(error) => return defective(error.to_string()),
        };
        let Some(mut rest) = bytes.strip_prefix(HEADER) else { return defective("the format is unknown".to_owned()) };
        let mut found = FoundCounts::default();
        while !rest.is_empty() {
            let at = bytes.len() - rest.len();
            match CountBook::decode(&mut rest) {
                Ok(book) => found.books.push(book),
                Err(defect) => found.defect = found.defect.or_else(|| Some(format!("at byte {at}, {defect}"))),
            }
            if bytes.len() - rest.len() == at {
                break;
            }
        }
        found
    }

    /// Whether `append` can be called.
    pub fn is_open(&self) -> bool {
        self.0.can_append()
    }

    /// Whether the file should be rewritten: it is not open, or the appended books are larger than the first one.
    pub fn is_full(&self) -> bool {
        self.0.needs_rewrite()
    }

    /// Appends books. They are durable when this function returns.
    pub fn append(&mut self, books: &[CountBook]) -> io::Result<()> {
        let records: Vec<Vec<u8>> = books.iter().map(CountBook::encode).collect();
        self.0.append(&records.concat())
    }

    /// Atomically replaces the file with one that has only this book.
    pub fn rewrite(&mut self, book: &CountBook) -> io::Result<()> {
        self.0.rewrite(HEADER, &book.encode())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_limits::books::{HashKey, MergeRules, ProcessTable};

    use super::*;

    fn book(created_ms: u64) -> CountBook {
        CountBook::new(Some(HashKey { created_ms, bytes: [7; 16] }), ProcessTable::default(), Vec::new())
    }

    #[test]
    fn the_sample_of_the_first_format_opens() {
        let folder = tempfile::tempdir().unwrap();
        let file = CountFile::new(folder.path());
        fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/counts-1.bin"), file.path()).unwrap();
        let found = file.load();
        let rules = MergeRules { now_ms: 1_795_519_399_000, capacity: 9, is_informed: true };
        let book = CountBook::merge(&found.books, rules);
        assert_eq!((found.defect, book.key.map(|key| key.bytes[15])), (None, Some(15)));
        let totals = book.totals().iter().map(|total| (total.counter.key, total.counter.is_local, total.count));
        assert_eq!(totals.collect::<Vec<_>>(), [(1, false, 120), (1, false, 80), (2, false, 5), (3, true, 999)]);
    }

    #[test]
    fn a_damaged_file_gives_its_intact_books() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = CountFile::new(folder.path());
        assert!(file.load().books.is_empty() && file.load().defect.is_none());
        file.rewrite(&book(1)).unwrap();
        file.append(&[book(2), book(3)]).unwrap();
        let whole = fs::read(file.path()).unwrap();
        let load = |bytes: &[u8]| {
            fs::write(file.path(), bytes).unwrap();
            let found = file.load();
            (found.books, found.defect.is_some())
        };
        assert_eq!(load(&whole), (vec![book(1), book(2), book(3)], false));
        for cut in 1..book(3).encode().len() {
            assert_eq!(load(&whole[..whole.len() - cut]), (vec![book(1), book(2)], true));
        }
        let mut flipped = whole.clone();
        flipped[HEADER.len() + 12] ^= 1;
        assert_eq!(load(&flipped), (vec![book(2), book(3)], true));
        assert_eq!(load(b"something else"), (vec![], true));
    }
}
