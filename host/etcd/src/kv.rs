//! The KV service.

use std::sync::Arc;

use coracle_machines::store::{MAX_KEY_BYTES, MAX_VALUE_BYTES, Response};
use coracle_server::internal::HandleInternals;
use coracle_store::Store;
use coracle_store::internal::mvcc::{Archive, Command, Keyspace as _, Outcome, Receipt, Step};

use crate::error::{self, Result};
use crate::member::{EtcdApi, random};
use crate::messages::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, HeaderResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};
use crate::range::are_large;
use crate::share::Share;
use crate::transaction::{Program, measure, respond};
use crate::turns::Searcher;

impl EtcdApi {
    pub async fn range(&self, request: RangeRequest, share: &Share) -> Result<RangeResponse> {
        request.check()?;
        let (view, header) = match request.past() {
            None => self.read(Store::view).await?,
            Some(revision) => {
                let (archive, header) = self.read(Store::archive).await?;
                if !archive.is_recent(revision + 1) {
                    return self.historical_range(request, revision, archive, header, share).await;
                }
                (archive.past(&request.range(), revision)?.view(), header)
            }
        };
        let is_long = !request.range_end.is_empty() && are_large(&[request.range()], &view);
        let share = share.clone();
        let answer = move || request.answer_within(&share, &view, &header);
        self.scan(is_long, answer).await.ok_or(error::STOPPED)?
    }

    pub async fn put(&self, request: PutRequest, share: &Share) -> Result<PutResponse> {
        if request.prev_kv {
            let operation = RequestOp { request_put: Some(request), ..RequestOp::default() };
            return self.run_single(operation, share).await?.response_put.ok_or(error::TIMED_OUT);
        }
        let (_, header) = self.run(0, vec![request.step()?]).await?;
        Ok(PutResponse { header: Some(header), prev_kv: None })
    }

    pub async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        share: &Share,
    ) -> Result<DeleteRangeResponse> {
        if request.prev_kv {
            let operation =
                RequestOp { request_delete_range: Some(request), ..RequestOp::default() };
            let response = self.run_single(operation, share).await?;
            return response.response_delete_range.ok_or(error::TIMED_OUT);
        }
        let (response, header) = self.run(0, vec![request.step()?]).await?;
        let Response::DeletedKeys(deleted) = response else { return Err(error::TIMED_OUT) };
        Ok(DeleteRangeResponse { header: Some(header), deleted, prev_kvs: Vec::new() })
    }

    /// It fails for lack of memory only before it writes, so it can then start again.
    pub async fn txn(&self, request: TxnRequest, share: &Share) -> Result<TxnResponse> {
        let request = Arc::new(request);
        let program = Program::compile(&request)?;
        let mut past = Vec::new();
        for range in &program.past {
            past.push(self.range((*range).clone(), share).await?);
            share.expect_more()?;
        }
        let writes = program.writes();
        let (receipt, view, header) = if writes {
            let (receipt, header) = self.run_with_receipt(program.steps).await?;
            (receipt, None, header)
        } else {
            let (view, header) = self.read(Store::view).await?;
            (Receipt::default(), Some(view), header)
        };
        let read = receipt.get().into_iter().flatten().find_map(|outcome| match outcome {
            Outcome::Read(view) => Some(view),
            _ => None,
        });
        let is_long = view.as_ref().or(read).is_some_and(|view| are_large(&program.ranges, view));
        let (asked, outcomes) = (Arc::clone(&request), Arc::clone(&receipt));
        let size = move || {
            if let Some(view) = view {
                outcomes.set(view.run(&Program::compile(&asked).ok()?.steps)).ok()?;
            }
            // A member that received a snapshot instead of the entry does not know the outcomes.
            measure(&asked, &mut outcomes.get()?.iter())
        };
        let size = self.scan(is_long, size).await.flatten().ok_or(error::TIMED_OUT)?;
        if writes {
            share.add_when_free(size).await?;
        } else {
            share.add(size)?;
        }
        let share = share.clone();
        let answer = move || {
            // The work continues if the call is cancelled.
            let _share = share;
            let mut answers = Vec::new();
            if !past.is_empty() {
                answers.extend(Program::compile(&request).ok()?.past.into_iter().zip(past));
            }
            respond(&request, &mut receipt.get()?.iter(), &mut answers, &header)
        };
        self.scan(is_long, answer).await.flatten().ok_or(error::TIMED_OUT)
    }

    pub async fn compact(&self, request: CompactionRequest) -> Result<HeaderResponse> {
        let revision = u64::try_from(request.revision).map_err(|_| error::COMPACTED)?;
        let (_, header) = self.commit(Command::Compact(revision).encode()).await?;
        Ok(HeaderResponse { header: Some(header) })
    }

    /// Answers within the search, because the earlier state may copy much of the store.
    async fn historical_range(
        &self,
        request: RangeRequest,
        revision: u64,
        archive: Archive,
        header: ResponseHeader,
        share: &Share,
    ) -> Result<RangeResponse> {
        let share = share.clone();
        let answer = move |archive: &Archive| {
            let view = archive.past(&request.range(), revision)?.view();
            request.answer_within(&share, &view, &ResponseHeader::default())
        };
        let (answer, header) =
            self.search(Searcher::Range, archive, header, revision + 1, answer).await?;
        Ok(RangeResponse { header: Some(header), ..answer? })
    }

    async fn run_single(&self, operation: RequestOp, share: &Share) -> Result<ResponseOp> {
        let request = TxnRequest { success: vec![operation], ..TxnRequest::default() };
        self.txn(request, share).await?.responses.pop().ok_or(error::TIMED_OUT)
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
