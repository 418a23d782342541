//! The table catalog is out of reach of the key-value API.

use super::operator::Operator;

#[test]
fn deleting_all_keys_keeps_tables_and_tasks() {
    let mut operator = Operator::of(1);
    for line in ["table create users", "table put users 1 ann", "tasks submit q x", "put a b"] {
        assert_eq!(operator.insist(line).code, 0, "{line}");
    }
    for line in ["put synod/tables/users x", "del synod/tables/users", "del synod/tables/ --prefix"]
    {
        let end = operator.feed(line, "");
        assert!(end.code != 0 && end.err.contains("permission denied"), "{line}: {end:?}");
    }
    // The second word is the empty prefix.
    assert_eq!(operator.insist("del  --prefix").code, 0);
    operator.cluster.nodes[0].kill();
    operator.cluster.nodes[0].start();
    operator.cluster.nodes[0].wait_ready();

    assert_eq!(operator.insist("get a").out, "");
    assert_ne!(operator.insist("get synod/tasks/q/ --prefix").out, "");
    assert_eq!(operator.insist("table get users 1").out, "1\nann\n");
}

#[test]
fn the_kind_of_a_new_table_is_stored() {
    let operator = Operator::of(1);
    for line in ["table create users", "table create redis --slots 1", "topics create orders"] {
        assert_eq!(operator.insist(line).code, 0, "{line}");
    }
    for (table, kind) in [("users", 1), ("redis", 2), ("topic:orders", 3)] {
        let record = operator.insist(&format!("get synod/tables/.kind/{table} --values-only")).out;
        assert!(matches!(record.as_bytes(), [1, _, last, b'\n'] if *last == kind), "{record:?}");
    }
}
