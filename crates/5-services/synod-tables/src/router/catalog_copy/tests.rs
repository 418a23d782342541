//! An edit of some tables has the effect of the same edit on all records, at a cost of its own.

use synod_base::ConsensusProtocol;
use synod_request::Member;
use synod_request::groups::PartitionKind;
use synod_request::kv::TxnOp;

use super::*;
use crate::table::{Scheme, Settings};

type Work<'a> = &'a dyn Fn(&mut Records) -> Result<(), TableError>;

/// Without names, it edits all records.
fn edit(copy: &mut CatalogCopy, names: Option<&[&str]>, work: Work<'_>) -> Result<(), TableError> {
    let old = names.map_or_else(|| copy.records.clone(), |names| copy.select(names));
    let mut new = old.clone();
    work(&mut new)?;
    let revision = old.ledger_revision.next();
    let changes = old.change_to(&mut new).into_txn().success.into_iter().map(|op| match op {
        TxnOp::Put(put) => CatalogWrite { key: put.key, revision, value: Some(put.value) },
        TxnOp::DeleteRange(delete) => CatalogWrite { key: delete.range.key, revision, value: None },
        other => panic!("{other:?}"),
    });
    *copy = std::mem::take(copy).with_changes(changes.collect())?;
    Ok(())
}

fn create(records: &mut Records, name: &str, nodes: u64, count: u32) -> Result<(), TableError> {
    let member = |id| Member { id: NodeId(id), name: format!("n{id}"), ..Member::default() };
    let members = Vec::from_iter((1..=nodes).map(member));
    let kind = if name.contains(':') { PartitionKind::TOPIC } else { PartitionKind::ROWS };
    let settings = Settings::from(Scheme::Modulo(count));
    let table = records.create(name, kind, settings, ConsensusProtocol::Paxos, &members)?;
    records.catalog.mark_bootstrapped(&table);
    records.quotas.insert(name.into(), table.id().0.into());
    Ok(())
}

#[test]
fn random_edits_of_some_tables_equal_those_of_all_records() {
    let mut random = fastrand::Rng::with_seed(synod_features::seed(1));
    let (mut whole, mut partial) = (CatalogCopy::default(), CatalogCopy::default());
    for _ in 0..3000 {
        let name = random.choice(["a", "b", "topic:a", "topic:b"]).unwrap();
        let deleted = Vec::from_iter(whole.deleted_names(name).map(String::from));
        let deleted = random.choice(deleted).unwrap_or_else(|| name.into());
        let id = whole.records.catalog.table(&deleted).map(Table::id).unwrap_or_default();
        let mark = whole.records.deletions.get(&deleted).map(|one| one.mark).unwrap_or_default();
        let (names, work): (&[&str], Work<'_>) = match random.u8(..7) {
            0 => (&[name], &|records| create(records, name, 1, 2)),
            1 => (&[name], &|records| records.delete(name, 1).map(drop)),
            2 => (&[name, &deleted], &|records| records.undelete(name, id)),
            3 => (&[name, &deleted], &|records| {
                records.replaced.insert(records.catalog.table(name)?.id());
                records.delete(name, 1).and_then(|_| records.undelete(name, id))
            }),
            4 => (&[&deleted], &|records| {
                records.purge(mark)?;
                records.catalog.ledger.removed.clear();
                Ok(())
            }),
            _ => (&[&deleted], &|records| {
                records.on_marked(&deleted, mark);
                Ok(())
            }),
        };
        assert_eq!(edit(&mut partial, Some(names), work), edit(&mut whole, None, work));
        assert!(partial.records == whole.records, "after an edit of {names:?}");
        assert_eq!(partial.load.partitions, whole.records.catalog.claims().len());
    }
    assert!(whole.records.catalog.ledger.last_number > 500, "most edits were refused");
}

#[test]
fn an_edit_copies_no_other_tables_even_if_they_had_its_name() {
    let mut copy = CatalogCopy::default();
    for number in 0..200 {
        for name in [&format!("live-{number}"), "topic:a"] {
            edit(&mut copy, Some(&[name]), &|records| create(records, name, 3, 1)).unwrap();
        }
        let delete = |records: &mut Records| {
            let deleted = records.delete("topic:a", 1)?.unwrap();
            records.on_marked(&deleted, records.deletions[&deleted].mark);
            Ok(())
        };
        edit(&mut copy, Some(&["topic:a"]), &delete).unwrap();
    }
    let selected = copy.select(&["topic:a"]);
    assert_eq!((selected.catalog.tables.len(), selected.others.partitions), (1, 399));
    let too_many = |records: &mut Records| create(records, "b", 3, MAX_PARTITIONS as u32 - 399);
    assert!(edit(&mut copy, Some(&["b"]), &too_many).is_err());
}

#[test]
fn tables_that_are_placed_by_the_totals_of_the_others_are_balanced() {
    let mut copy = CatalogCopy::default();
    for name in (0..300).map(|number| format!("t{number}")) {
        edit(&mut copy, Some(&[&name]), &|records| create(records, &name, 6, 1)).unwrap();
    }
    let claims = copy.records.catalog.claims();
    for node in (1..=6).map(NodeId) {
        let replicas = claims.iter().filter(|claim| claim.nodes.contains(&node)).count();
        let leads = claims.iter().filter(|claim| claim.nodes[0] == node).count();
        assert!(
            (140..=165).contains(&replicas) && (47..=53).contains(&leads),
            "{replicas} {leads}"
        );
    }
}
