//! The questions that the requests of a draining process have asked the owner of the node. `decision` has their meaning.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Mutex;

use tidegate_base::lock::Lock;

/// The questions without an answer. Each belongs to a request that was running at the restart, which bounds their number.
///
/// Their type `Q` is erased, because it is built from the types of the modules that depend on this one.
#[derive(Default)]
pub(crate) struct OpenQuestions(Mutex<QuestionList>);

#[derive(Default)]
struct QuestionList {
    last_number: u64,
    /// A question stays even if its request has ended, because the answer may bring permits that have to go back.
    by_number: BTreeMap<u64, Box<dyn Any + Send>>,
}

impl OpenQuestions {
    pub(crate) fn add<Q: Any + Send>(&self, question: Q) {
        let mut list = self.0.locked();
        list.last_number += 1;
        let number = list.last_number;
        list.by_number.insert(number, Box::new(question));
    }

    /// Applies `read` to each question, oldest first, and returns the results with the numbers of the questions.
    pub(crate) fn read_all<Q: Any, T>(&self, read: impl Fn(&Q) -> T) -> Vec<(u64, T)> {
        let list = self.0.locked();
        list.by_number.iter().filter_map(|(number, open)| Some((*number, read(open.downcast_ref()?)))).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.locked().by_number.is_empty()
    }

    /// Removes a question and passes it to `answer`. Returns `false` if the question is not open.
    pub(crate) fn close<Q: Any>(&self, number: u64, answer: impl FnOnce(Q)) -> bool {
        // The lock is kept while `answer` runs, so that `read_all` misses a question only when its request has the hold.
        let mut list = self.0.locked();
        let Some(Ok(question)) = list.by_number.remove(&number).map(|open| open.downcast()) else { return false };
        answer(*question);
        true
    }
}
