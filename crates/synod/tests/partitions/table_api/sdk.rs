//! The same promises from a remote client and from a router in the program's own process.

use synod::client::tls::{Tls, Trust};
use synod::client::{Access, Remote, RemoteOptions};
use synod::server::{Server, ServerOptions};
use synod::tables::{
    ASK_PATH, Expect, MAX_KEY_BYTES, MAX_TXN_STEPS, MAX_VALUE_BYTES, Reply, Router, Scheme,
    Settings, Span, TableError, Tables, Txn,
};
use synod_base::Wire;

use super::retrying::{Retrying, by_range, fill, ids, start};
use synod_testkit::TIMEOUT;
use synod_testkit::certificates::own_authority;
use synod_testkit::cluster::Cluster;
use synod_testkit::etcd::Etcd;
use synod_testkit::load::{remote, runtime};

async fn keeps_its_promises(tables: &impl Tables) {
    for (name, scheme) in [("h", Scheme::Hash(4)), ("m", Scheme::Modulo(3)), ("r", by_range())] {
        tables.create_table(name, scheme).await.unwrap();
        assert_eq!(tables.create_table(name, scheme).await, Err(TableError::Exists(name.into())));
        fill(tables, name, 0..40).await;
        if name == "r" {
            tables.split(name, 10).await.unwrap();
            tables.split(name, 20).await.unwrap();
            assert_eq!(tables.merge(name, 10).await.unwrap().partitions.len(), 2);
        }
        assert_eq!(ids(tables, name, Span::default()).await, Vec::from_iter(0..40));
        assert_eq!(ids(tables, name, Span::new(9, 31)).await, Vec::from_iter(9..31));
        let clearing = (1..39).fold(Txn::default().get(39).get(77).get(0), Txn::delete);
        for (expected, left) in [("other", 40), ("39", 2)] {
            let txn = clearing.clone().when(39, Expect::Value(expected.into()));
            let result = tables.transact(name, txn).await.unwrap();
            assert_eq!(result.succeeded, left == 2);
            assert_eq!(result.values, [Some("39".into()), None, Some("0".into())]);
            assert_eq!(ids(tables, name, Span::default()).await.len(), left);
        }
        tables.remove_table(name).await.unwrap();
        assert_eq!(tables.get_row(name, 0).await, Err(TableError::NoSuchTable(name.into())));
    }
    let strict = Settings { cross_partition: false, ..Scheme::Modulo(2).into() };
    tables.create_table("m", strict).await.unwrap();
    let across = tables.transact("m", Txn::default().put(1, "1").put(2, "2")).await;
    assert_eq!(across, Err(TableError::CrossPartition("m".into())));
    tables.transact("m", Txn::default().put(3, "3").put(5, "5")).await.unwrap();
    assert_eq!(ids(tables, "m", Span::default()).await, [3, 5]);
}

#[tokio::test]
async fn a_cluster_scans_in_order_and_does_all_of_a_transaction_or_nothing() {
    let (_cluster, tables) = start(3);
    keeps_its_promises(&tables).await;
}

#[test]
fn a_node_within_the_program_does_the_same() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(ServerOptions::new(folder.path(), "n1")).unwrap();
    assert!(server.wait_ready(TIMEOUT));
    runtime().block_on(keeps_its_promises(&Retrying(Router::new(server.node().clone()))));
    server.stop().unwrap();
}

#[track_caller]
fn is_invalid<T>(result: Result<T, TableError>, words: &str) {
    let error = result.err();
    assert!(matches!(&error, Some(TableError::Invalid(why)) if why.contains(words)), "{error:?}");
}

#[tokio::test]
async fn the_largest_requests_pass_and_larger_ones_are_told_the_limit() {
    let (_cluster, tables) = start(3);
    tables.create_table("t", Settings::default()).await.unwrap();
    let puts = |rows, bytes| (0..rows).fold(Txn::default(), |txn, id| txn.put(id, vec![7; bytes]));
    tables.transact("t", puts(3, MAX_VALUE_BYTES - 9)).await.unwrap();
    let three = (0..3).fold(Txn::default(), Txn::get);
    let values = tables.transact("t", three.clone()).await.unwrap().values;
    assert!(values == vec![Some(vec![7; MAX_VALUE_BYTES - 9].into()); 3]);
    tables.put_row("t", "k".repeat(MAX_KEY_BYTES), vec![0; MAX_VALUE_BYTES]).await.unwrap();
    is_invalid(tables.transact("t", three.get(0)).await, "exceeds the read limit");
    is_invalid(tables.transact("t", puts(1, MAX_VALUE_BYTES + 1)).await, "1048576");
    is_invalid(tables.transact("t", puts(3, MAX_VALUE_BYTES)).await, "3145728");
    is_invalid(tables.transact("t", puts(5, MAX_VALUE_BYTES)).await, "3145728");
    is_invalid(tables.transact("t", puts(MAX_TXN_STEPS as u64 + 1, 1)).await, "1000");
    is_invalid(tables.get_row("t", "k".repeat(MAX_KEY_BYTES + 1)).await, "256");
    is_invalid(tables.scan("t", Span::default(), 1001).await, "1000");
    is_invalid(tables.create_table("u", Scheme::Hash(16_000)).await, "16000");
    is_invalid(tables.create_table("a/b", Scheme::Hash(1)).await, "name");
    let odd = tables.0.call_unary(ASK_PATH, vec![200].into(), true, Ok).await.unwrap();
    is_invalid::<Reply>(Wire::from_bytes(odd).unwrap(), "the request is malformed");
}

#[tokio::test]
async fn rows_travel_within_tls() {
    let folder = tempfile::tempdir().unwrap();
    let own = own_authority("n1", &["127.0.0.1"], folder.path());
    let cluster = Cluster::start_with(1, &["--cert", &own.certificate, "--key", &own.key]);
    let access = Access { tls: Tls::new(&Trust::Anybody, None).ok(), credentials: None };
    let client = Remote::with_access(&cluster.clients(), RemoteOptions::default(), &access);
    let tables = Retrying(client.unwrap());
    tables.create_table("t", Settings::default()).await.unwrap();
    tables.put_row("t", "a", "b").await.unwrap();
    assert_eq!(tables.get_row("t", "a").await, Ok(Some("b".into())));
}

#[tokio::test]
async fn an_etcd_is_said_to_have_no_tables() {
    let folder = tempfile::tempdir().unwrap();
    let Some(etcd) = Etcd::start(folder.path()) else { return };
    is_invalid(
        Retrying(remote(&[etcd.endpoint()])).put_row("t", 1, "").await,
        "does not support tables",
    );
}
