//! Searches the history and large ranges without holding up the thread that serves all requests.

use std::sync::Arc;

use coracle_server::internal::HandleInternals;
use coracle_store::internal::mvcc::{Archive, Keyspace as _};
use tokio::task::{JoinSet, spawn_blocking};

use crate::error::{self, Result};
use crate::feed::position;
use crate::member::EtcdApi;
use crate::messages::ResponseHeader;
use crate::turns::Searcher;

impl EtcdApi {
    /// Computes an answer. If that `is_long`, it waits for its turn on another thread.
    pub async fn scan<T: Send + 'static>(
        &self,
        is_long: bool,
        scan: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let Some(turns) = self.turns.as_ref().filter(|_| is_long) else { return Some(scan()) };
        let permit = Arc::clone(&turns.scans).acquire_owned().await.ok()?;
        let run = move || {
            let _permit = permit;
            scan()
        };
        spawn_blocking(run).await.ok()
    }

    /// Runs a search that starts at the revision `from`. A long one waits for its turn on another
    /// thread, and then uses a newer archive and header.
    pub async fn search<T: Send + 'static>(
        &self,
        searcher: Searcher,
        archive: Archive,
        header: ResponseHeader,
        from: u64,
        search: impl FnOnce(&Archive) -> T + Send + 'static,
    ) -> Result<(T, ResponseHeader)> {
        let Some(turns) = self.turns.as_ref().filter(|_| !archive.is_recent(from)) else {
            return Ok((search(&archive), header));
        };
        // Holding it while waiting would pin the changes that drop out of the history.
        drop(archive);
        let (handle, turn) = (self.handle.clone(), Arc::clone(&turns.searches[searcher as usize]));
        // A stream is not polled while its client does not read, so it must not hold the turn
        // itself. Dropping the set cancels the task.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let permit = turn.acquire_owned().await.ok()?;
            let pending = handle.begin_look(|node| (node.machine().archive(), position(node)));
            let (archive, position) = pending.await.ok()?;
            let run = move || {
                let _permit = permit;
                (search(&archive), position)
            };
            spawn_blocking(run).await.ok()
        });
        let searched = task.join_next().await.and_then(|joined| joined.ok()?);
        let (found, (epoch, revision)) = searched.ok_or(error::STOPPED)?;
        Ok((found, self.header(epoch, revision)))
    }
}
