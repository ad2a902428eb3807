//! `/v1/backup`: the file that `coracle backup` writes. The gateway admits only operators here.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::stream::iter;
use tokio::sync::Semaphore;

use super::Routes;
use super::parameters::Parameters;
use crate::clients::{Clients, TIMEOUT};
use crate::reply::Problem;

pub(super) fn routes() -> Routes {
    // A backup stays in memory until it is sent.
    Routes::default().route("/v1/backup", get(download)).share(Arc::new(Semaphore::new(1)))
}

async fn download(
    State(clients): State<Arc<Clients>>,
    Extension(permits): Extension<Arc<Semaphore>>,
    uri: Uri,
) -> Result<Response, Problem> {
    Parameters::of(&uri)?.end()?;
    let permit = permits.try_acquire_owned().map_err(|_| {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "this node is already sending a backup")
    })?;
    // The permit moves along, because the work continues if the client disconnects.
    let session = clients.session().await?;
    let (backup, permit) =
        session.read(TIMEOUT, move |client| Ok((client.backup()?, permit))).await?;
    let name = format!("attachment; filename=\"coracle-{}.backup\"", backup.version());
    let bytes = Bytes::from(backup.into_bytes());
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, bytes.len().to_string()),
        (header::CONTENT_DISPOSITION, name),
        (header::CACHE_CONTROL, "no-store".to_owned()),
    ];
    // As a stream it is exempt from the budget for buffered responses, which it may exceed.
    let chunks = (0..bytes.len()).step_by(CHUNK_BYTES).map(move |start| {
        let _held = &permit;
        Ok::<_, Infallible>(bytes.slice(start..bytes.len().min(start + CHUNK_BYTES)))
    });
    Ok((headers, Body::from_stream(iter(chunks))).into_response())
}

const CHUNK_BYTES: usize = 64 << 10;
