//! The members' zones: for the node's choice of voters, and as a limit on a table's replicas.

use std::collections::BTreeMap;

use synod_request::kv::KeyValue;
use synod_request::zones::ZoneCounts;

use crate::placement::Host;
use crate::router::records::Records;
use crate::table::Table;

/// The zones in the ledger's record, by member name. Empty if the record is unreadable.
#[must_use]
pub fn decode_zones(ledger: &KeyValue) -> BTreeMap<String, String> {
    let records = Records::decode(vec![ledger.clone()]).unwrap_or_default();
    records.catalog.ledger.sites.into_iter().map(|site| (site.name, site.zone)).collect()
}

/// The most replicas with which the table survives the loss of any zone, where placement may choose their
/// number: for Synod's own tables, and for those that ask for more replicas than there are hosts. A topic
/// keeps the factor that Kafka's clients have set.
pub(crate) fn replica_limit(table: &Table, hosts: &[Host]) -> usize {
    let wanted = table.settings.replicas as usize;
    // A group of three is the smallest safe one.
    if wanted <= 3 || table.is_topic() || !(table.is_system() || wanted > hosts.len()) {
        return usize::MAX;
    }
    let zones = ZoneCounts::from_iter(hosts.iter().map(|host| host.zone.as_str()));
    zones.largest_safe_group(wanted).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use synod_base::NodeId;
    use synod_base::secret_tables::S3_KEYS;
    use synod_request::Member;

    use crate::{Catalog, RestoredCatalog, Scheme, Settings, SiteChange};

    const ZONES: [&str; 4] = ["a", "b", "c", ""];

    /// Every table that placement may size, and every table with three replicas, is safe in three zones.
    fn check(catalog: &Catalog, members: &[Member]) {
        let hosts = catalog.hosts(members);
        if ZONES.iter().filter(|zone| hosts.iter().any(|host| host.zone == **zone)).count() < 3 {
            return;
        }
        for table in &catalog.tables {
            let wanted = table.settings.replicas as usize;
            for nodes in table.partitions.iter().map(|partition| &partition.nodes) {
                if table.name == "five" && hosts.len() >= wanted {
                    assert_eq!(nodes.len(), wanted, "an operator has chosen this number");
                    continue;
                }
                for zone in ZONES {
                    let left =
                        hosts.iter().filter(|one| one.zone != zone && nodes.contains(&one.id));
                    assert!(2 * left.count() > nodes.len(), "{table:?} on {hosts:?}");
                }
            }
        }
    }

    #[test]
    fn partitions_survive_the_loss_of_any_zone_after_every_change_of_the_members() {
        let mut rng = fastrand::Rng::with_seed(synod_features::seed(1));
        let member = |n| Member { id: NodeId(n), name: format!("n{n}"), ..Member::default() };
        let (mut catalog, mut members) = (Catalog::default(), vec![member(1)]);
        let tables = [("three", 3), ("five", 5), (S3_KEYS, 5), ("transactions:state", 4)];
        for (name, replicas) in tables {
            let settings = Settings { replicas, ..Scheme::Hash(4).into() };
            catalog.create(name, settings, &members).unwrap();
        }
        catalog.tables.iter_mut().for_each(|table| table.is_founded = true);
        for number in 2..2_000 {
            let (index, mut change) = (rng.usize(..members.len()), SiteChange::default());
            // The first member always takes replicas.
            match rng.u8(..6) {
                0 if members.len() < 9 => members.push(member(number)),
                1 if index > 0 => drop(members.remove(index)),
                2 if index > 0 => change.drained = Some(rng.u8(..3) == 0),
                3 => change.weight = Some(rng.u32(1..4)),
                _ => change.zone = Some(ZONES[rng.usize(..4)].into()),
            }
            if change != SiteChange::default() {
                catalog.change_site(&members[index].name, &change, &members).unwrap();
            }
            catalog.rebalance(&members);
            check(&catalog, &members);
            let restored = RestoredCatalog::new(catalog.clone(), Default::default(), &members);
            check(&restored.catalog, &members);
        }
    }
}
