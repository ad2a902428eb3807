//! The KV service.

use std::sync::Arc;

use coracle_machines::store::{MAX_KEY_BYTES, MAX_VALUE_BYTES, Response};
use coracle_store::Store;
use coracle_store::mvcc::{Archive, Command, Past, Receipt, Step, View};

use crate::error::{self, Result};
use crate::member::{EtcdApi, random};
use crate::messages::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, HeaderResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};
use crate::transaction::{Program, respond};

impl EtcdApi {
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        request.check()?;
        let (view, header) = self.view_for(&request).await?;
        Ok(request.answer(&view, &header))
    }

    pub async fn put(&self, request: PutRequest) -> Result<PutResponse> {
        if request.prev_kv {
            let operation = RequestOp { request_put: Some(request), ..RequestOp::default() };
            return self.alone(operation).await?.response_put.ok_or(error::TIMED_OUT);
        }
        let (_, header) = self.run(0, vec![request.step()?]).await?;
        Ok(PutResponse { header: Some(header), prev_kv: None })
    }

    pub async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        if request.prev_kv {
            let operation =
                RequestOp { request_delete_range: Some(request), ..RequestOp::default() };
            return self.alone(operation).await?.response_delete_range.ok_or(error::TIMED_OUT);
        }
        let (response, header) = self.run(0, vec![request.step()?]).await?;
        let Response::DeletedKeys(deleted) = response else { return Err(error::TIMED_OUT) };
        Ok(DeleteRangeResponse { header: Some(header), deleted, prev_kvs: Vec::new() })
    }

    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        let program = Program::compile(&request)?;
        let mut past = Vec::new();
        for range in &program.past {
            past.push((*range, self.view_for(range).await?.0));
        }
        let (receipt, header) = if program.writes() {
            self.run_with_receipt(program.steps).await?
        } else {
            let (view, header) = self.read(Store::view).await?;
            (Arc::new(view.run(&program.steps).into()), header)
        };
        // A member that received a snapshot instead of the entry does not know the outcomes.
        let response =
            receipt.get().and_then(|it| respond(&request, &mut it.iter(), &past, &header));
        response.ok_or(error::TIMED_OUT)
    }

    pub async fn compact(&self, request: CompactionRequest) -> Result<HeaderResponse> {
        let revision = u64::try_from(request.revision).map_err(|_| error::COMPACTED)?;
        let (_, header) = self.commit(Command::Compact(revision).encode()).await?;
        Ok(HeaderResponse { header: Some(header) })
    }

    async fn view_for(&self, request: &RangeRequest) -> Result<(View, ResponseHeader)> {
        let Some(revision) = request.past() else { return self.read(Store::view).await };
        let (archive, header) = self.read(Store::archive).await?;
        let range = request.range();
        let undo = move |archive: &Archive| archive.past(&range, revision).map(Past::view);
        let (view, header) = self.search(archive, header, revision + 1, undo).await?;
        Ok((view?, header))
    }

    async fn alone(&self, operation: RequestOp) -> Result<ResponseOp> {
        let request = TxnRequest { success: vec![operation], ..TxnRequest::default() };
        self.txn(request).await?.responses.pop().ok_or(error::TIMED_OUT)
    }

    async fn run(&self, tag: u64, steps: Vec<Step<'_>>) -> Result<(Response, ResponseHeader)> {
        let is_long = |step: &Step<'_>| {
            matches!(step, Step::Put { key, value, .. }
                if key.len() > MAX_KEY_BYTES || value.is_some_and(|it| it.len() > MAX_VALUE_BYTES))
        };
        if steps.iter().any(is_long) {
            self.raise().await?;
        }
        self.commit(Command::Run { tag, steps }.encode()).await
    }

    async fn run_with_receipt(&self, steps: Vec<Step<'_>>) -> Result<(Receipt, ResponseHeader)> {
        // Never zero, and always of one length, so that simulations replay exactly.
        let (tag, receipt) = (random()? | 1 << 63, Receipt::default());
        let expected = Arc::clone(&receipt);
        // The member handles its requests in order, so this needs no waiting.
        drop(self.handle.begin_look(move |node| node.machine().expect(tag, &expected)));
        let (_, header) = self.run(tag, steps).await?;
        if receipt.get().is_none() {
            // A follower learns of the commit after the leader's reply. The write has happened, so
            // a failure must not say otherwise.
            self.read(|_| ()).await.map_err(|_| error::TIMED_OUT)?;
        }
        Ok((receipt, header))
    }
}
