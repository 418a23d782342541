//! Producer IDs and transactions. The coordinator decides, and the broker tells the partitions.
//!
//! A partition admits transactional batches only after it was added, so none can open a transaction that
//! nobody ends. EndTxn responds after the markers are written, so the records are then visible.
//!
//! With KIP-890, each transaction has an epoch of its own: EndTxn 5 raises it, and Produce 12 and
//! TxnOffsetCommit 5 add to the transaction themselves.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::{GroupId, Wire};
use synod_kafka_wire::batch::Producer;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError, Latest, RequestHeader};
use synod_topic_coordinator::{
    Call, Markers, PartitionId, Transaction, TxnCall, TxnReply, TxnState,
};
use synod_topic_log::Command;

use super::respond;
use crate::broker::{Broker, NO_COORDINATOR, for_all};
use crate::host::Access;
use crate::session::{CloseReason, Session};

impl Broker {
    /// Makes the call, and writes the markers that it needs.
    pub(super) async fn call_txn(
        &self,
        id: &str,
        producer: Producer,
        call: TxnCall,
    ) -> Result<(Producer, u64), ErrorCode> {
        // A producer that is fenced meanwhile must still learn that it has committed.
        let mut ended = None;
        loop {
            let whole = Call::Txn { id: id.into(), producer, call: call.clone() };
            let markers = match self.coordinate(whole).await {
                Ok(TxnReply::Done { producer, txn }) => return Ok((producer, txn)),
                Ok(TxnReply::Unfinished(markers)) => markers,
                Err(
                    code @ (ErrorCode::PRODUCER_FENCED | ErrorCode::INVALID_PRODUCER_ID_MAPPING),
                ) => {
                    return ended.ok_or(code);
                }
                Err(code) => return Err(code),
            };
            Box::pin(self.finish_txn(&markers)).await?;
            match call {
                TxnCall::End { txn, commit } if (txn, commit) == (markers.txn, markers.commit) => {
                    return Ok((producer, txn));
                }
                TxnCall::EndEpoch { commit } if commit == markers.commit => {
                    ended = Some((markers.producer, markers.txn));
                }
                _ => {}
            }
        }
    }

    /// Writes the markers of a decided transaction, and completes it.
    pub(crate) async fn finish_txn(&self, markers: &Markers) -> Result<(), ErrorCode> {
        let Markers { producer, txn, commit, .. } = *markers;
        let now_ms = self.now_ms().await.or(Err(NO_COORDINATOR))?;
        let command = Command::EndTxn { producer, txn, commit, now_ms };
        self.write_to_all(&markers.partitions, &command).await?;
        self.coordinate::<bool>(Call::CompleteTxn { id: markers.id.clone(), txn }).await.map(drop)
    }

    /// The partitions of a deleted topic get only markers, and those of a purged one nothing.
    async fn write_to_all(
        &self,
        partitions: &BTreeSet<PartitionId>,
        command: &Command,
    ) -> Result<(), ErrorCode> {
        let mut topics = self.topics.cached();
        if partitions.iter().any(|id| topics.by_partition_id(*id).is_none()) {
            topics = self.topics.latest().await.ok_or(NO_COORDINATOR)?;
        }
        let (topics, partitions) = (&topics, Vec::from_iter(partitions.iter().copied()));
        let are_done = for_all(&partitions, |id| {
            Box::pin(async move {
                if let Some((topic, group)) = topics.by_partition_id(*id) {
                    match self.write(topic, group, command.clone()).await {
                        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {}
                        result => return result.is_ok(),
                    }
                }
                let (topic, index) = (GroupId(id.topic.0), id.index as usize);
                !matches!(command, Command::EndTxn { .. })
                    || self.router.write_to_deleted(topic, index, command.to_bytes()).await.is_ok()
            })
        });
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.unless(!are_done.await.contains(&false))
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
        self.broker.call_txn(id, producer, call).await
    }

    async fn add_to_txn(
        &self,
        id: &str,
        producer: Producer,
        partitions: &BTreeSet<PartitionId>,
    ) -> Result<(), ErrorCode> {
        let (_, txn) = self.call_txn(id, producer, TxnCall::Add(partitions.clone())).await?;
        let now_ms = self.broker.now_ms().await.or(Err(NO_COORDINATOR))?;
        self.broker.write_to_all(partitions, &Command::BeginTxn { producer, txn, now_ms }).await
    }

    /// Adds the partitions of a Produce request, unless this connection already has in this epoch.
    pub(super) async fn add_for_produce(
        &self,
        id: &str,
        producer: Producer,
        partitions: BTreeSet<PartitionId>,
    ) -> Result<(), KafkaError> {
        let known = self.state().added_to_txn.take().filter(|(own, _)| *own == producer);
        let mut added = known.map(|(_, added)| added).unwrap_or_default();
        let new = &partitions - &added;
        if !new.is_empty() {
            Box::pin(self.add_to_txn(id, producer, &new)).await.map_err(|code| {
                let why = format!("the partition was not added to the transaction: {code}");
                // Producers do not expect a coordinator's codes here.
                match code.is_retriable() {
                    true => ErrorCode::NOT_ENOUGH_REPLICAS.because(why),
                    false => for_old_version(code).because(why),
                }
            })?;
        }
        added.extend(new);
        self.state().added_to_txn = Some((producer, added));
        Ok(())
    }

    pub async fn init_producer(
        &self,
        request: InitProducerIdRequest,
        header: &RequestHeader,
    ) -> InitProducerIdResponse {
        let timeout_ms = request.transaction_timeout_ms;
        let max_timeout_ms = self.broker.settings().number("transaction.max.timeout.ms");
        let current = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let result = match &request.transactional_id {
            None => self.broker.coordinate(Call::NewProducer).await,
            Some(_) if !(1..=max_timeout_ms).contains(&timeout_ms.into()) => {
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

    /// Kafka reserves version 4 and later for brokers, but some clients send them. They need the same rights
    /// as the older versions.
    pub async fn add_partitions_to_txn(
        &self,
        header: RequestHeader,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CloseReason> {
        if header.version < 4 {
            let request: AddPartitionsToTxnRequest = header.decode_body(body)?;
            let asked = TxnPartitions {
                transactional_id: request.transactional_id,
                producer_id: request.producer_id,
                producer_epoch: request.producer_epoch,
                verify_only: false,
                topics: request.topics,
            };
            let topics = self.add_partitions(&asked, header.version).await;
            let response = PartitionErrorsResponse { topics, ..Default::default() };
            return Ok(header.encode_response::<AddPartitionsToTxnRequest>(&response));
        }
        let request: AddPartitionsToTxnV4Request = header.decode_body(body)?;
        let mut response = AddPartitionsToTxnV4Response::default();
        for asked in request.transactions {
            let topics = self.add_partitions(&asked, header.version).await;
            response
                .transactions
                .push(TxnPartitionErrors { transactional_id: asked.transactional_id, topics });
        }
        Ok(header.encode_response::<AddPartitionsToTxnV4Request>(&response))
    }

    async fn add_partitions(
        &self,
        asked: &TxnPartitions,
        version: i16,
    ) -> Vec<ByTopic<PartitionError>> {
        let latest = self.broker.topics.latest().await;
        let ids =
            Vec::from_iter(ByTopic::flatten(&asked.topics).into_iter().map(|(name, index)| {
                self.partition_id(latest.as_deref(), name, *index, Access::Write)
            }));
        let add = async {
            let all: Result<BTreeSet<_>, _> = ids.iter().copied().collect();
            let all = all.or(Err(ErrorCode::OPERATION_NOT_ATTEMPTED))?;
            let producer = Producer { id: asked.producer_id, epoch: asked.producer_epoch };
            match asked.verify_only {
                true => self.open_partitions(&asked.transactional_id, producer).await,
                false => {
                    self.add_to_txn(&asked.transactional_id, producer, &all).await.map(|()| all)
                }
            }
        };
        let added = add.await;
        let missing = if version < 5 {
            ErrorCode::INVALID_TXN_STATE
        } else {
            ErrorCode::TRANSACTION_ABORTABLE
        };
        let check = |id| missing.unless(added.as_ref().map_err(|code| *code)?.contains(&id));
        respond(&asked.topics, ids, |&index, id| PartitionError {
            index,
            error: code_for(version >= 2, &id.and_then(check)),
        })
    }

    /// The partitions of the producer's open transaction.
    async fn open_partitions(
        &self,
        id: &str,
        producer: Producer,
    ) -> Result<BTreeSet<PartitionId>, ErrorCode> {
        self.call_txn(id, producer, TxnCall::Current).await?;
        let mut found: Vec<Transaction> =
            self.broker.coordinate(Call::ListTxns(Some(id.into()))).await?;
        let open =
            found.pop().filter(|txn| txn.producer == producer && txn.state == TxnState::Ongoing);
        Ok(open.map(|txn| txn.partitions).unwrap_or_default())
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

    pub async fn end_txn(
        &self,
        Latest(request): Latest<EndTxnRequest>,
        header: &RequestHeader,
    ) -> EndTxnResponse {
        let EndTxnRequest { transactional_id: id, commit, .. } = request;
        let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let end = async {
            if header.version >= 5 {
                return self.call_txn(&id, producer, TxnCall::EndEpoch { commit }).await;
            }
            let (_, txn) = self.call_txn(&id, producer, TxnCall::Current).await?;
            self.call_txn(&id, producer, TxnCall::End { txn, commit }).await
        };
        let result = end.await.map(|(next, _)| next);
        let Producer { id: producer_id, epoch: producer_epoch } = result.unwrap_or(Producer::NONE);
        let error = code_for(header.version >= 2, &result);
        EndTxnResponse { error, producer_id, producer_epoch, ..Default::default() }
    }

    /// Sends a `TxnCall::CommitOffsets` for this version of TxnOffsetCommit.
    pub(super) async fn send_txn_offsets(
        &self,
        id: &str,
        producer: Producer,
        call: TxnCall,
        version: i16,
    ) -> Result<(Producer, u64), ErrorCode> {
        match (self.call_txn(id, producer, call.clone()).await, version) {
            (Err(ErrorCode::INVALID_TXN_STATE), 4) => Err(ErrorCode::TRANSACTION_ABORTABLE),
            (Err(ErrorCode::INVALID_TXN_STATE), 5..) => {
                self.call_txn(id, producer, TxnCall::Add(BTreeSet::new())).await?;
                self.call_txn(id, producer, call).await
            }
            (result, _) => result,
        }
    }
}

fn code_for<T>(knows_fenced: bool, result: &Result<T, ErrorCode>) -> ErrorCode {
    if knows_fenced { ErrorCode::of(result) } else { for_old_version(ErrorCode::of(result)) }
}

pub(super) fn for_old_version(code: ErrorCode) -> ErrorCode {
    if code == ErrorCode::PRODUCER_FENCED { ErrorCode::INVALID_PRODUCER_EPOCH } else { code }
}
