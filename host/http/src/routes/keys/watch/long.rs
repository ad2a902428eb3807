//! Events with long values, which are fetched and rendered once for all watches.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use axum::body::Bytes;
use coracle::Epoch;
use coracle_store::internal::{LocalMember, event_position};
use coracle_store::{Content, Event, EventKind, StoreError};
use tokio::sync::OnceCell;

use super::data;
use crate::budget::{Budget, JSON_EXPANSION};

/// The events that some watch is rendering or sending.
#[derive(Default)]
pub struct LongEvents(Mutex<HashMap<EventId, Weak<OnceCell<Bytes>>>>);

/// An event's epoch, version and key, and its position in its transaction.
type EventId = (u64, u64, Vec<u8>, Option<u32>);

/// Keeps a rendered event in the table while it is being sent.
struct Shared(Arc<OnceCell<Bytes>>);

impl LongEvents {
    /// Renders the `data` line of an event, fetching its value if that is not included.
    pub async fn render(
        &self,
        local: &LocalMember,
        budget: &Budget,
        epoch: Epoch,
        event: &Event,
    ) -> Result<Bytes, StoreError> {
        let EventKind::Set(Content::Long(length)) = event.what else {
            return Ok(data(event, epoch).into());
        };
        let cell = self.cell((epoch.0, event.version, event.key.clone(), event_position(event)));
        cell.get_or_try_init(|| async {
            let reservation = budget.reserve(JSON_EXPANSION * length).await;
            let mut event = event.clone();
            // If the value has left the history, only its length remains.
            if let Some(value) = local.value_of(&event, epoch).await? {
                event.what = EventKind::Set(Content::Whole(value.to_vec()));
            }
            Ok::<_, StoreError>(reservation.attach(data(&event, epoch)))
        })
        .await?;
        Ok(Bytes::from_owner(Shared(cell)))
    }

    fn cell(&self, id: EventId) -> Arc<OnceCell<Bytes>> {
        let mut cells = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cell) = cells.get(&id).and_then(Weak::upgrade) {
            return cell;
        }
        // Sweeping only when the table is full keeps the cost per event constant.
        if cells.len() == cells.capacity() {
            cells.retain(|_, cell| cell.strong_count() > 0);
            let live = cells.len();
            cells.reserve(live);
        }
        let cell = Arc::default();
        cells.insert(id, Arc::downgrade(&cell));
        cell
    }
}

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        self.0.get().map(|bytes| &bytes[..]).unwrap_or_default()
    }
}
