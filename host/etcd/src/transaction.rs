//! Translates a transaction into the store's steps, and their outcomes into its response.

use std::collections::BTreeSet;
use std::ops::Bound;

use coracle_store::internal::mvcc::{
    self, KeyRange, MAX_KEY_BYTES, MAX_VALUE_BYTES, Outcome, Step, Target,
};

use crate::error::{self, Error, Result};
use crate::messages::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use crate::range::key_range;
use crate::share::Size;

/// A validated transaction.
#[derive(Default)]
pub struct Program<'a> {
    pub steps: Vec<Step<'a>>,
    /// The ranges at earlier revisions. These cannot change, so they are read beforehand.
    pub past: Vec<&'a RangeRequest>,
    /// What it compares or reads, apart from single keys.
    pub ranges: Vec<KeyRange>,
}

/// What a part of a transaction may write.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Vec<KeyRange>,
}

enum Operation<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

impl<'a> Program<'a> {
    pub fn compile(txn: &'a TxnRequest) -> Result<Self> {
        let mut program = Self::default();
        program.add_txn(txn, MAX_OPERATIONS)?;
        Ok(program)
    }

    pub fn writes(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Put { .. } | Step::Delete(_)))
    }

    fn add_txn(&mut self, txn: &'a TxnRequest, budget: usize) -> Result<Writes<'a>> {
        let longest = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
        let budget = budget.checked_sub(longest).ok_or(error::TOO_MANY_OPERATIONS)?;
        let compares = txn.compare.iter().map(compare).collect::<Result<_>>()?;
        let ranged = txn.compare.iter().filter(|it| !it.range_end.is_empty());
        self.ranges.extend(ranged.map(|it| key_range(&it.key, &it.range_end)));
        // Both jumps are filled in once the lengths of the branches are known.
        let test = self.steps.len();
        self.steps.push(Step::Skip(0));
        let mut writes = self.add_branch(&txn.success, budget)?;
        let jump = self.steps.len();
        self.steps.push(Step::Skip(0));
        writes.add(self.add_branch(&txn.failure, budget)?);
        self.steps[test] = Step::If { compares, skip: jump - test };
        self.steps[jump] = Step::Skip(self.steps.len() - jump - 1);
        Ok(writes)
    }

    fn add_branch(&mut self, operations: &'a [RequestOp], budget: usize) -> Result<Writes<'a>> {
        let mut all = Writes::default();
        for request in operations {
            let mut writes = Writes::default();
            match operation(request).ok_or(error::NO_SUCH_KEY)? {
                Operation::Range(range) => {
                    range.check()?;
                    self.ranges.extend((!range.range_end.is_empty()).then(|| range.range()));
                    self.past.extend(range.past().map(|_| range));
                    self.steps.push(Step::Read);
                }
                Operation::Put(put) => {
                    self.steps.push(put.step()?);
                    writes.puts.insert(&put.key);
                }
                Operation::Delete(delete) => {
                    self.steps.push(delete.step()?);
                    writes.deletes.push(key_range(&delete.key, &delete.range_end));
                }
                Operation::Txn(txn) => writes = self.add_txn(txn, budget)?,
            }
            if !all.puts.is_disjoint(&writes.puts) || all.undoes(&writes) || writes.undoes(&all) {
                return Err(error::DUPLICATE_KEY);
            }
            all.add(writes);
        }
        Ok(all)
    }
}

impl Writes<'_> {
    fn add(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }

    /// Whether this deletes a key that the other puts.
    fn undoes(&self, other: &Self) -> bool {
        self.deletes.iter().any(|range| {
            let later = (Bound::Included(range.start.as_slice()), Bound::Unbounded);
            other.puts.range::<[u8], _>(later).next().is_some_and(|key| range.contains(key))
        })
    }
}

impl PutRequest {
    pub fn step(&self) -> Result<Step<'_>> {
        match self.key.first() {
            None => Err(error::EMPTY_KEY),
            Some(0) => Err(Error::unsupported("keys that start with a zero byte are reserved")),
            _ if self.ignore_value && !self.value.is_empty() => Err(error::VALUE_PROVIDED),
            _ if self.ignore_lease && self.lease != 0 => Err(error::LEASE_PROVIDED),
            _ if self.key.len() > MAX_KEY_BYTES || self.value.len() > MAX_VALUE_BYTES => {
                Err(error::TOO_LARGE)
            }
            _ => Ok(Step::Put {
                key: &self.key,
                value: (!self.ignore_value).then_some(&*self.value),
                lease: (!self.ignore_lease).then_some(self.lease),
            }),
        }
    }
}

impl DeleteRangeRequest {
    pub fn step(&self) -> Result<Step<'_>> {
        if self.key.is_empty() {
            return Err(error::EMPTY_KEY);
        }
        Ok(Step::Delete(key_range(&self.key, &self.range_end)))
    }
}

/// The size of what [`respond`] adds to the answers at earlier revisions. `None` in the same case.
pub fn measure(txn: &TxnRequest, outcomes: &mut std::slice::Iter<'_, Outcome>) -> Option<Size> {
    let Outcome::Tested(succeeded) = *outcomes.next()? else { return None };
    let size = |request| {
        let operation = operation(request)?;
        if let Operation::Txn(txn) = operation {
            return measure(txn, outcomes);
        }
        Some(match (operation, outcomes.next()?) {
            (Operation::Range(range), Outcome::Read(now)) if range.past().is_none() => {
                range.size(now)
            }
            (Operation::Put(put), Outcome::Put(Some(before))) if put.prev_kv => before.into(),
            (Operation::Delete(delete), Outcome::Deleted(items)) if delete.prev_kv => {
                items.iter().map(Size::from).sum()
            }
            _ => Size::default(),
        })
    };
    if succeeded { &txn.success } else { &txn.failure }.iter().map(size).sum()
}

/// Builds the response. `past` has the answers to [`Program::past`]. `None` if the outcomes are those
/// of another transaction.
pub fn respond(
    txn: &TxnRequest,
    outcomes: &mut std::slice::Iter<'_, Outcome>,
    past: &mut [(&RangeRequest, RangeResponse)],
    header: &ResponseHeader,
) -> Option<TxnResponse> {
    let Outcome::Tested(succeeded) = *outcomes.next()? else { return None };
    let mut responses = Vec::new();
    for request in if succeeded { &txn.success } else { &txn.failure } {
        let (mut response, own) = (ResponseOp::default(), Some(header.clone()));
        match operation(request)? {
            Operation::Txn(txn) => {
                response.response_txn = Some(respond(txn, outcomes, past, header)?);
            }
            Operation::Range(range) => {
                let Outcome::Read(now) = outcomes.next()? else { return None };
                let earlier = past.iter_mut().find(|(other, _)| std::ptr::eq(*other, range));
                response.response_range = Some(match earlier {
                    Some((_, answer)) => RangeResponse { header: own, ..std::mem::take(answer) },
                    None => range.answer(now, header),
                });
            }
            Operation::Put(put) => {
                let Outcome::Put(before) = outcomes.next()? else { return None };
                let prev_kv = before.as_ref().filter(|_| put.prev_kv).map(KeyValue::from);
                response.response_put = Some(PutResponse { header: own, prev_kv });
            }
            Operation::Delete(delete) => {
                let Outcome::Deleted(items) = outcomes.next()? else { return None };
                let prev_kvs =
                    items.iter().filter(|_| delete.prev_kv).map(KeyValue::from).collect();
                response.response_delete_range = Some(DeleteRangeResponse {
                    header: own,
                    deleted: items.len() as u64,
                    prev_kvs,
                });
            }
        }
        responses.push(response);
    }
    Some(TxnResponse { header: Some(header.clone()), succeeded, responses })
}

fn operation(request: &RequestOp) -> Option<Operation<'_>> {
    (request.request_range.as_ref().map(Operation::Range))
        .or(request.request_put.as_ref().map(Operation::Put))
        .or(request.request_delete_range.as_ref().map(Operation::Delete))
        .or(request.request_txn.as_ref().map(Operation::Txn))
}

fn compare(compare: &Compare) -> Result<mvcc::Compare<'_>> {
    if compare.key.is_empty() {
        return Err(error::EMPTY_KEY);
    }
    let target = match compare.target {
        0 => Target::Count(compare.version),
        1 => Target::Created(compare.create_revision),
        2 => Target::Modified(compare.mod_revision),
        3 => Target::Value(&compare.value),
        4 => Target::Lease(compare.lease),
        other => return Err(Error::invalid(format!("coracle: unknown compare target {other}"))),
    };
    let accepts = match compare.result {
        0 => [false, true, false],
        1 => [false, false, true],
        2 => [true, false, false],
        3 => [true, false, true],
        other => return Err(Error::invalid(format!("coracle: unknown compare result {other}"))),
    };
    Ok(mvcc::Compare { range: key_range(&compare.key, &compare.range_end), target, accepts })
}

/// The most compares, or operations of a branch. A nested transaction gets what its parent leaves.
const MAX_OPERATIONS: usize = 128;
