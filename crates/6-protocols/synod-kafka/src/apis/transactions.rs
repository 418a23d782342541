//! Producer IDs and transactions. The coordinator decides, and the broker tells the partitions.
//!
//! A partition admits transactional batches only after it was added, so none can open a transaction that
//! nobody ends. EndTxn responds after the markers are written, so the records are then visible.

use std::collections::BTreeSet;

use synod_kafka_wire::batch::Producer;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, RequestHeader};
use synod_topic_coordinator::{
    Call, Markers, PartitionId, Transaction, TxnCall, TxnReply, TxnState,
};
use synod_topic_log::Command;

use super::groups::distinct;
use super::respond;
use crate::broker::{Broker, NO_COORDINATOR, for_all, or_empty};
use crate::host::Access;
use crate::session::Session;

impl Broker {
    /// Writes the markers of a decided transaction, and completes it.
    pub(crate) async fn finish_txn(&self, markers: &Markers) -> Result<(), ErrorCode> {
        let Markers { producer, txn, commit, .. } = *markers;
        let now_ms = self.now_ms().await.or(Err(NO_COORDINATOR))?;
        let command = Command::EndTxn { producer, txn, commit, now_ms };
        self.write_to_all(&markers.partitions, &command).await?;
        self.coordinate::<bool>(Call::CompleteTxn { id: markers.id.clone(), txn }).await.map(drop)
    }

    /// Skips the partitions of deleted topics.
    async fn write_to_all(
        &self,
        partitions: &BTreeSet<PartitionId>,
        command: &Command,
    ) -> Result<(), ErrorCode> {
        let mut topics = self.topics.cached();
        if partitions.iter().any(|id| topics.by_partition_id(*id).is_none()) {
            topics = self.topics.latest().await.ok_or(NO_COORDINATOR)?;
        }
        let targets =
            Vec::from_iter(partitions.iter().filter_map(|id| topics.by_partition_id(*id)));
        let results = for_all(&targets, |(topic, group)| {
            Box::pin(self.write(topic, *group, command.clone()))
        })
        .await;
        let is_done = |result| matches!(result, Ok(_) | Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.unless(results.into_iter().all(is_done))
    }
}

impl Session<'_> {
    /// Returns the current producer and transaction number.
    pub(super) async fn call_txn(
        &self,
        id: &str,
        producer: Producer,
        call: TxnCall,
    ) -> Result<(Producer, u64), ErrorCode> {
        self.check_transactional_id(id, Access::Write)?;
        loop {
            let whole = Call::Txn { id: id.into(), producer, call: call.clone() };
            let markers = match self.broker.coordinate(whole).await? {
                TxnReply::Done { producer, txn } => return Ok((producer, txn)),
                TxnReply::Unfinished(markers) => markers,
            };
            Box::pin(self.broker.finish_txn(&markers)).await?;
            // A producer that is fenced meanwhile must still learn that it has committed.
            if let TxnCall::End { txn, commit } = call
                && (txn, commit) == (markers.txn, markers.commit)
            {
                return Ok((producer, markers.txn));
            }
        }
    }

    pub async fn init_producer(
        &self,
        request: InitProducerIdRequest,
        header: &RequestHeader,
    ) -> InitProducerIdResponse {
        let timeout_ms = request.transaction_timeout_ms;
        let current = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let result = match &request.transactional_id {
            None => self.broker.coordinate(Call::NewProducer).await,
            Some(_) if !(1..=MAX_TIMEOUT_MS).contains(&timeout_ms) => {
                Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT)
            }
            Some(id) => {
                self.call_txn(id, current, TxnCall::Init { timeout_ms }).await.map(|ok| ok.0)
            }
        };
        let Producer { id: producer_id, epoch: producer_epoch } = result.unwrap_or(Producer::NONE);
        let error = code_for(header.version >= 4, &result);
        InitProducerIdResponse { error, producer_id, producer_epoch, ..Default::default() }
    }

    pub async fn add_partitions_to_txn(
        &self,
        request: AddPartitionsToTxnRequest,
        header: &RequestHeader,
    ) -> PartitionErrorsResponse {
        let latest = self.broker.topics.latest().await;
        let ids =
            Vec::from_iter(ByTopic::flatten(&request.topics).into_iter().map(|(name, index)| {
                self.partition_id(latest.as_deref(), name, *index, Access::Write)
            }));
        let add = async {
            let all: Result<BTreeSet<_>, _> = ids.iter().copied().collect();
            let all = all.or(Err(ErrorCode::OPERATION_NOT_ATTEMPTED))?;
            let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
            let call = TxnCall::Add(all.clone());
            let (_, txn) = self.call_txn(&request.transactional_id, producer, call).await?;
            let now_ms = self.broker.now_ms().await.or(Err(NO_COORDINATOR))?;
            let command = Command::BeginTxn { producer, txn, now_ms };
            self.broker.write_to_all(&all, &command).await
        };
        let result = add.await;
        let topics = respond(&request.topics, ids, |&index, id| PartitionError {
            index,
            error: code_for(header.version >= 2, &id.and(result)),
        });
        PartitionErrorsResponse { topics, ..Default::default() }
    }

    pub async fn add_offsets_to_txn(
        &self,
        request: AddOffsetsToTxnRequest,
        header: &RequestHeader,
    ) -> ErrorResponse {
        let add = async {
            self.check_group(&request.group_id, Access::Read)?;
            let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
            self.call_txn(&request.transactional_id, producer, TxnCall::Add(BTreeSet::new())).await
        };
        ErrorResponse { error: code_for(header.version >= 2, &add.await), ..Default::default() }
    }

    pub async fn end_txn(&self, request: EndTxnRequest, header: &RequestHeader) -> ErrorResponse {
        let EndTxnRequest { transactional_id: id, commit, .. } = request;
        let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let end = async {
            let (_, txn) = self.call_txn(&id, producer, TxnCall::Current).await?;
            self.call_txn(&id, producer, TxnCall::End { txn, commit }).await
        };
        ErrorResponse { error: code_for(header.version >= 2, &end.await), ..Default::default() }
    }

    pub async fn describe_transactions(
        &self,
        request: DescribeTransactionsRequest,
    ) -> DescribeTransactionsResponse {
        let transactions = for_all(&distinct(request.transactional_ids), |id| {
            Box::pin(async move {
                let failed = |error| DescribedTransaction { error, ..Default::default() };
                let described = self.describe_transaction(id).await.unwrap_or_else(failed);
                DescribedTransaction { transactional_id: id.clone(), ..described }
            })
        })
        .await;
        DescribeTransactionsResponse { transactions, ..Default::default() }
    }

    async fn describe_transaction(&self, id: &str) -> Result<DescribedTransaction, ErrorCode> {
        self.check_transactional_id(id, Access::Describe)?;
        let found =
            self.broker.coordinate::<Vec<Transaction>>(Call::ListTxns(Some(id.into()))).await;
        let txn = or_empty(found)?.pop().ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND)?;
        let topics = self.broker.topics.latest().await.ok_or(NO_COORDINATOR)?;
        Ok(DescribedTransaction {
            state: txn.state.name().into(),
            timeout_ms: txn.timeout_ms,
            start_time_ms: if txn.state == TxnState::Empty { -1 } else { txn.started_ms as i64 },
            producer_id: txn.producer.id,
            producer_epoch: txn.producer.epoch,
            topics: self.by_name(&topics, &txn.partitions),
            ..Default::default()
        })
    }

    pub async fn list_transactions(
        &self,
        request: ListTransactionsRequest,
    ) -> ListTransactionsResponse {
        let result = self.list::<Transaction>(Call::ListTxns(None)).await;
        let (error, now_ms) = (ErrorCode::of(&result), self.broker.router.clock().now_ms() as i64);
        let (states, ids) =
            (BTreeSet::from_iter(request.states), BTreeSet::from_iter(request.producer_ids));
        let wanted = result.unwrap_or_default().into_iter().filter(|txn| {
            (states.is_empty() || states.contains(txn.state.name()))
                && (ids.is_empty() || ids.contains(&txn.producer.id))
                && (now_ms - txn.started_ms as i64).max(0) > request.min_duration_ms
                && self.check_transactional_id(&txn.id, Access::Describe).is_ok()
        });
        let transactions = Vec::from_iter(wanted.map(|txn| ListedTransaction {
            transactional_id: txn.id,
            producer_id: txn.producer.id,
            state: txn.state.name().into(),
        }));
        let unknown_states =
            states.into_iter().filter(|own| !TxnState::NAMES.contains(&&**own)).collect();
        ListTransactionsResponse { error, unknown_states, transactions, ..Default::default() }
    }
}

fn code_for<T>(knows_fenced: bool, result: &Result<T, ErrorCode>) -> ErrorCode {
    if knows_fenced { ErrorCode::of(result) } else { for_old_version(ErrorCode::of(result)) }
}

pub(super) fn for_old_version(code: ErrorCode) -> ErrorCode {
    if code == ErrorCode::PRODUCER_FENCED { ErrorCode::INVALID_PRODUCER_EPOCH } else { code }
}

/// Kafka's default is 15 minutes, which Flink's default and the output of a large job exceed.
const MAX_TIMEOUT_MS: i32 = 24 * 60 * 60 * 1000;
