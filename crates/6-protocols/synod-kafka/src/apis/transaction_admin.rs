//! The requests with which operators inspect producers and transactions, and abort a transaction.

use std::collections::BTreeSet;

use synod_base::FormatVersion;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::Producer;
use synod_kafka_wire::messages::*;
use synod_topic_coordinator::{Call, Transaction, TxnCall, TxnState};
use synod_topic_log::{Command, Query};

use super::groups::{distinct, whole_name_regex};
use super::respond;
use super::routing::Route;
use super::transactions::for_old_version;
use crate::broker::{Broker, NO_COORDINATOR, for_all, or_empty};
use crate::host::{Access, Resource};
use crate::session::Session;

impl Session<'_> {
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
        request: ListTransactionsV2Request,
    ) -> ListTransactionsResponse {
        let pattern = request.id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
        let pattern = match pattern.map(whole_name_regex).transpose() {
            Ok(pattern) => pattern,
            Err(error) => return ListTransactionsResponse { error, ..Default::default() },
        };
        let result = self.list::<Transaction>(Call::ListTxns(None)).await;
        let (error, now_ms) = (ErrorCode::of(&result), self.broker.router.clock().now_ms() as i64);
        let (states, ids) =
            (BTreeSet::from_iter(request.states), BTreeSet::from_iter(request.producer_ids));
        let wanted = result.unwrap_or_default().into_iter().filter(|txn| {
            (states.is_empty() || states.contains(txn.state.name()))
                && (ids.is_empty() || ids.contains(&txn.producer.id))
                && (now_ms - txn.started_ms as i64).max(0) > request.min_duration_ms
                && pattern.as_ref().is_none_or(|pattern| pattern.is_match(&txn.id))
                && self.may_describe(Resource::TransactionalId, &txn.id)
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

    pub async fn describe_producers(
        &self,
        request: DescribeProducersRequest,
    ) -> DescribeProducersResponse {
        let routes = self.route_queries(&request.topics, Access::Read).await;
        let results = for_all(&routes, |route| {
            Box::pin(async move {
                let Route { topic, group, .. } = route.clone()?;
                self.broker.query::<Vec<DescribedProducer>>(&topic, group, Query::Producers).await
            })
        });
        let topics = respond(&request.topics, results.await, |&index, result| PartitionProducers {
            index,
            error: ErrorCode::of(&result),
            error_message: None,
            producers: result.unwrap_or_default(),
        });
        DescribeProducersResponse { topics, ..Default::default() }
    }

    /// Only aborts. A commit of one partition could show a part of a transaction.
    pub async fn write_txn_markers(
        &self,
        request: WriteTxnMarkersRequest,
    ) -> WriteTxnMarkersResponse {
        let mut markers = Vec::new();
        for TxnMarker { producer_id, producer_epoch, commit, topics, .. } in request.markers {
            let (producer, mut results) =
                (Producer { id: producer_id, epoch: producer_epoch }, Vec::new());
            for route in self.route_queries(&topics, Access::Describe).await {
                let abort = async {
                    self.check_cluster(Access::Alter)?;
                    ErrorCode::INVALID_REQUEST.unless(!commit)?;
                    self.broker.abort_txn(route?, producer).await
                };
                results.push(match ErrorCode::of(&abort.await) {
                    code if code.is_retriable() => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                    code => for_old_version(code),
                });
            }
            let topics = respond(&topics, results, |&index, error| PartitionError { index, error });
            markers.push(WrittenTxnMarker { producer_id, topics });
        }
        WriteTxnMarkersResponse { markers }
    }

    /// Routes for the queries that came with format 4. A partition may be named only once.
    async fn route_queries(
        &self,
        asked: &[ByTopic<i32>],
        access: Access,
    ) -> Vec<Result<Route, ErrorCode>> {
        let names =
            ByTopic::flatten(asked).into_iter().map(|(name, index)| (name, *index)).collect();
        let (is_upgraded, mut seen) =
            (self.broker.router.has_format(FormatVersion::V4).await, BTreeSet::new());
        Vec::from_iter(self.route(names, access, false).await.into_iter().map(|route| {
            let route = route?;
            ErrorCode::INVALID_REQUEST.unless(seen.insert(route.group))?;
            let is_local = route.leader == self.broker.options.node;
            ErrorCode::UNSUPPORTED_VERSION.unless(is_upgraded || is_local).map(|()| route)
        }))
    }
}

impl Broker {
    /// Aborts the producer's open transaction in this partition, and with it in all others.
    async fn abort_txn(&self, route: Route, producer: Producer) -> Result<(), ErrorCode> {
        let Route { topic, group, .. } = route;
        let open: Option<(i16, u64)> =
            self.query(&topic, group, Query::OpenTxn(producer.id)).await?;
        let Some((epoch, txn)) = open else { return Ok(()) };
        ErrorCode::INVALID_PRODUCER_EPOCH.unless(epoch == producer.epoch)?;
        let known: Vec<Transaction> = or_empty(self.coordinate(Call::ListTxns(None)).await)?;
        match known.iter().find(|known| known.number == txn).map(|known| (&known.id, known.state)) {
            Some((id, TxnState::Ongoing)) => {
                ErrorCode::UNSUPPORTED_VERSION
                    .unless(self.router.has_format(FormatVersion::V4).await)?;
                self.call_txn(id, producer, TxnCall::EndEpoch { commit: false }).await?;
            }
            Some((_, TxnState::Prepared { commit } | TxnState::Complete { commit })) if commit => {
                return Err(ErrorCode::INVALID_TXN_STATE);
            }
            _ => {}
        }
        // After a recovery, the coordinator may not know the transaction, or this part of it.
        let command =
            Command::EndTxn { producer, txn, commit: false, now_ms: self.now_ms().await? };
        self.write(&topic, group, command).await.map(drop)
    }
}
