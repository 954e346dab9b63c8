//! A value that is fetched when it is needed, and renewed when it is due, such as an access token.

use std::sync::Mutex;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tidegate_base::lock::Lock;

/// Fetches a value, and returns it with the Unix time in seconds at which it is due for renewal.
type Renewal<T> = BoxFuture<'static, Result<(T, u64), String>>;

/// The last renewal, which may still run. Any request that waits for it drives it, on any worker, so it does not depend
/// on the request that began it.
pub struct Renewed<T>(Mutex<Option<Shared<Renewal<T>>>>);

impl<T> Default for Renewed<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> Renewed<T> {
    /// Returns the value, without waiting unless it is missing or due. Concurrent calls share one renewal; after an
    /// error the next call starts another. `renew` receives the value that is due.
    pub fn current(
        &self,
        now_s: u64,
        renew: &dyn Fn(Option<T>) -> Renewal<T>,
    ) -> impl Future<Output = Result<T, String>> + use<T> {
        let mut last = self.0.locked();
        let renewal = match last.as_ref().map(|renewal| (renewal, renewal.peek())) {
            Some((running, None)) => running.clone(),
            Some((ended, Some(Ok((_, due_s))))) if now_s < *due_s => ended.clone(),
            Some((_, Some(Ok((due, _))))) => renew(Some(due.clone())).shared(),
            Some((_, Some(Err(_)))) | None => renew(None).shared(),
        };
        *last = Some(renewal.clone());
        renewal.map(|renewed| renewed.map(|(value, _)| value))
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn a_renewal_is_shared_and_survives_the_request_that_began_it() {
        let value = Renewed::default();
        let slow = async {
            tokio::task::yield_now().await;
            Ok((1, 10))
        };
        let slow = slow.shared();
        let next = |due: Option<u32>| ready(due.map(|due| (due + 1, 20)).ok_or("nothing is due".to_owned())).boxed();
        assert_eq!(value.current(0, &|_| slow.clone().boxed()).now_or_never(), None);
        assert_eq!(value.current(0, &next).await, Ok(1));
        assert_eq!(value.current(9, &next).now_or_never(), Some(Ok(1)));
        assert_eq!(value.current(10, &next).await, Ok(2));
    }
}
