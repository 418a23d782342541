//! After healing everything comes to rest by itself: each partition is where it belongs and nowhere else, its
//! replicas are equal, no transaction is open, and no row is stored that a scan does not find.

use std::time::Duration;

use synod_tables::{Overview, Router, TableError, Tables};

use super::book::Shared;
use super::redis::Door;
use super::work::{TABLES, audit, scan};

/// Looks again and again once the clients have stopped.
pub(super) async fn inspect(router: Router, book: Shared, door: Option<Door>) {
    loop {
        tokio::time::sleep(Duration::from_secs(2)).await;
        if book.open().is_closed {
            let looked = look(&router, &book, door.as_ref()).await;
            let flaws = looked.unwrap_or_else(|error| vec![error.to_string()]);
            book.open().flaws = Some(flaws);
        }
    }
}

async fn look(
    router: &Router,
    book: &Shared,
    door: Option<&Door>,
) -> Result<Vec<String>, TableError> {
    let overview = router.overview().await?;
    let mut flaws = flaws_of(&overview);
    // Reading would wake groups and end transactions, which must not be needed.
    if !flaws.is_empty() {
        return Ok(flaws);
    }
    if let Some(door) = door {
        return Ok(Vec::from_iter(door.inspect().await));
    }
    let standings = overview.group_statuses();
    for name in TABLES {
        audit(router, book, name).await?;
        let found = scan(router, book, name, 1000).await?;
        let partitions = overview.catalog.table(name)?.partitions.iter();
        let stored: u64 = partitions.map(|one| standings[&one.group].summary().rows).sum();
        flaws.extend((found != stored).then(|| format!("{name} shows {found} of {stored} rows")));
    }
    Ok(flaws)
}

fn flaws_of(overview: &Overview) -> Vec<String> {
    let (catalog, standings) = (&overview.catalog, overview.group_statuses());
    let mut flaws: Vec<String> = overview.moves().iter().map(|one| format!("{one:?}")).collect();
    let unsettled = catalog.tables.iter().filter(|table| !table.is_settled());
    flaws.extend(unsettled.map(|table| format!("not settled: {table:?}")));
    flaws.extend(catalog.ledger.retired.iter().map(|group| format!("{group} is not forgotten")));
    let mut wanted = 0;
    for claim in catalog.claims() {
        wanted += claim.nodes.len();
        let standing = standings.get(&claim.group);
        let is_led = standing.is_some_and(|one| one.report.leads && one.node == claim.nodes[0]);
        if !is_led || standing.is_some_and(|one| !one.summary().open.is_empty()) {
            flaws.push(format!("{claim:?} stands so: {standing:?}"));
        }
    }
    let mut there = 0;
    for (node, survey) in &overview.surveys {
        for own in &survey.replicas {
            there += 1;
            let best = standings[&own.group].report;
            if !own.rests || (own.applied, &own.summary) != (best.applied, &best.summary) {
                flaws.push(format!("{node} has {own:?}, the leader {best:?}"));
            }
        }
    }
    flaws.extend((there != wanted).then(|| format!("{there} replicas instead of {wanted}")));
    flaws
}
