//! One name is given to many tables, which are created, restored, deleted, undeleted and purged under writes.
//!
//! Each write puts a new number into several partitions, and returns the old ones. So it shows whether a
//! table was torn, has lost a write, or has served under a name that another table had.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fastrand::Rng;
use synod_base::{GroupId, LeaseId, Revision, Wire};
use synod_client::Kv;
use synod_tables::{
    Ask, CATALOG_PREFIX, DraftCall, Router, Scheme, Settings, Splitting, Table, TableError, Tables,
    Txn, draft_name,
};

use super::checker::Shared;
use super::work::pause;

const NAME: &str = "reused";
const KEYS: [u64; 3] = [0, 1, 2];

/// What the writes have seen while the name certainly belonged to one table.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    tables: BTreeMap<Bytes, GroupId>,
    overwritten: BTreeSet<(GroupId, Option<Bytes>)>,
}

pub(super) async fn operate(router: Router, checker: Shared, mut rng: Rng, nodes: u64) {
    while !checker.open().is_healed {
        if let Ok(event) = change(&router, &mut rng).await {
            checker.open().count(event);
        }
        pause(&mut rng, 500 * nodes).await;
    }
}

async fn change(router: &Router, rng: &mut Rng) -> Result<&'static str, TableError> {
    let kept =
        Vec::from_iter(router.deleted_tables().await?.into_iter().filter(|t| t.name == NAME));
    let schemes = [Scheme::Modulo(3), Scheme::Range(Splitting::default())];
    let settings = schemes[rng.usize(..2)].into();
    let create = Ask::Create { table: NAME.into(), settings };
    match (rng.u32(..10), rng.choice(&kept).map(|own| own.id)) {
        (_, Some(id)) if kept.len() > 2 => router.purge_table(NAME, id).await.and(Ok("purges")),
        (0..3, id @ Some(_)) => {
            let undelete = Ask::Undelete { table: NAME.into(), id, replace: true };
            router.ask(undelete).await.and(Ok("undeletions"))
        }
        (3, _) => {
            router.ask(Ask::Split { table: NAME.into(), at: rng.u64(1..3).into() }).await?;
            router.remove_table(NAME).await.and(Ok("deleted_splits"))
        }
        (4 | 5, _) => {
            router.remove_table(NAME).await?;
            router.ask(create).await.and(Ok("reused_names"))
        }
        (8 | 9, _) => restore(router, settings, rng.u32(..4) > 0).await.and(Ok("published_drafts")),
        _ => router.ask(create).await.and(Ok("creations")),
    }
}

/// Publishes an empty draft. Its lease is not renewed, so the reconciler removes it after a failure.
async fn restore(router: &Router, settings: Settings, replace: bool) -> Result<(), TableError> {
    let table = draft_name(NAME, router.store().lease_grant(LeaseId::NONE, 5).await?.1.id);
    router.create_table(&table, settings).await?;
    let id = router.describe_table(&table).await?.id();
    router.ask(Ask::Draft { table, call: DraftCall::Publish { id, replace } }).await.map(drop)
}

pub(super) async fn write(router: Router, checker: Shared, mut rng: Rng) {
    while !checker.open().is_closed {
        let _answered_or_not = write_once(&router, &checker).await;
        pause(&mut rng, 300).await;
    }
}

async fn write_once(router: &Router, checker: &Shared) -> Result<(), TableError> {
    let new = Bytes::from(checker.open().number().to_string());
    let Some((id, revision)) = current_table(router).await? else { return Ok(()) };
    let txn = KEYS.into_iter().fold(Txn::default(), |txn, key| txn.get(key).put(key, new.clone()));
    let values = router.transact(NAME, txn).await?.values;
    let old = values[0].clone();
    let is_whole = values.iter().all(|value| *value == old);
    checker.open().require(is_whole, "undelete-atomic", || format!("{id} has {values:?}"));
    if current_table(router).await? != Some((id, revision)) {
        return Ok(());
    }
    let mut checker = checker.open();
    for value in old.iter().chain([&new]) {
        let table = *checker.deletions.tables.entry(value.clone()).or_insert(id);
        checker.require(table == id, "deleted-data", || format!("{id} shows {value:?} of {table}"));
    }
    let is_first = checker.deletions.overwritten.insert((id, old.clone()));
    checker.require(is_first, "undelete-lost-write", || format!("{id} had {old:?} again"));
    Ok(())
}

/// The table that has the name, unless it is still being undeleted. The router's cache stays stale.
async fn current_table(router: &Router) -> Result<Option<(GroupId, Revision)>, TableError> {
    let record = router.store().get(format!("{CATALOG_PREFIX}{NAME}")).await?.1;
    let undeletion = router.store().get(format!("{CATALOG_PREFIX}.deletion/{NAME}")).await?.1;
    Ok(record.filter(|_| undeletion.is_none()).map(|record| {
        let table = Table::from_bytes(record.value.slice(1..)).expect("the catalog is intact");
        (table.id(), record.mod_revision)
    }))
}

/// After healing, the table that has the name serves.
pub(super) async fn inspect(router: &Router) -> Result<(), TableError> {
    match router.get_row(NAME, KEYS[0]).await {
        Ok(_) | Err(TableError::NoSuchTable(_)) => Ok(()),
        Err(error) => Err(error),
    }
}
