//! Checks of large Redis values and long scripts, which `timing` and `full` run at different sizes.

use synod_resp::Reply;

use crate::redis::{Client, Nodes, large_value, talk, text};
use crate::{TIMEOUT, succeed, wait_for};

/// Runs `work` on a connection to a follower, and fails if the partition's leader changes meanwhile.
pub fn without_election(work: impl FnOnce(&mut Client)) {
    // Leader placement would move the leader to the client's node.
    let nodes = Nodes::start_with(3, &["--self-tuning", "fast-failover"]);
    let follower = (nodes.leader() + 1) % 3;
    let [mut watcher, mut client] = [(); 2].map(|()| nodes.client(follower));
    client.stream.set_read_timeout(Some(5 * TIMEOUT)).expect("it is not zero");
    talk(&mut watcher, "WATCH unchanged -> OK\nMULTI -> OK\nEXISTS unchanged -> QUEUED");
    work(&mut client);
    // A watch is valid for one term.
    assert_eq!(watcher.ask("EXEC"), Reply::array([0_i64]), "there was an election");
}

/// Writes and reads this much as a string, as a list element and as a transaction.
pub fn check_values(client: &mut Client, mebibytes: usize) {
    let large = large_value(mebibytes);
    for (write, reply, read) in [("SET", "OK", "GET k"), ("RPUSH", "1", "LINDEX k 0")] {
        assert_eq!(text(&client.call(&[write.as_bytes(), b"k", &large])), reply);
        assert_value(client, read, &large);
        talk(client, "DEL k -> 1");
    }
    talk(client, "MULTI -> OK");
    let parts = large.chunks(64 << 10);
    parts.clone().for_each(|part| client.send(&[&b"APPEND"[..], b"k", part]));
    parts.for_each(|_| assert_eq!(client.receive(), Reply::status("QUEUED")));
    let lengths = (64 << 10..=large.len()).step_by(64 << 10).map(|length| length.to_string());
    talk(client, &format!("EXEC -> {}", Vec::from_iter(lengths).join(" ")));
    assert_value(client, "GET k", &large);
}

/// Deletes this many keys with one script, as libraries clear a cache.
pub fn check_script(client: &mut Client, keys: i64) {
    let fill = "for i = 1, 10000 do redis.call('set', 'site:' .. ARGV[1] .. ':' .. i, 'x') end";
    for part in 0..keys / 10_000 {
        assert_eq!(client.call(&["EVAL", fill, "0", &part.to_string()]), Reply::Nil);
    }
    let clear = "local cursor, deleted = '0', 0
        repeat
            local page = redis.call('scan', cursor, 'match', 'site:*')
            for _, key in ipairs(page[2]) do deleted = deleted + redis.call('del', key) end
            cursor = page[1]
        until cursor == '0'
        return deleted";
    assert_eq!(client.call(&["EVAL", clear, "0"]), Reply::Int(keys));
    talk(client, "DBSIZE -> 0");
}

/// Copies a list element to new replicas, and from them through a backup to a new cluster.
pub fn check_snapshot_and_backup(mebibytes: usize) {
    let (mut nodes, large) = (Nodes::start(3), large_value(mebibytes));
    let run =
        |line: &str, at: &str| succeed(&Vec::from_iter(line.split(' ').chain(["--endpoints", at])));
    run("table create redis --slots 1 --replicas 1", &nodes.endpoints());
    let first = nodes.leader();
    assert_eq!(
        nodes.client(first).call_until_executed(&[&b"RPUSH"[..], b"k", &large]),
        Reply::Int(1)
    );
    run("table alter redis --replicas 3", &nodes.endpoints());
    nodes.kill(first);
    let survivor = (first + 1) % 3;
    assert_value(&mut nodes.client(survivor), "LINDEX k 0", &large);

    let mut restored = Nodes::start(1);
    let backup = restored.folder().join("backup").display().to_string();
    succeed(&["backup", "create", &backup, "--endpoints", &nodes.nodes[survivor].client()]);
    drop(nodes);
    restored.kill(0);
    let node = &restored.nodes[0];
    let (data, members) = (node.data().display().to_string(), format!("n1={}", node.peer()));
    std::fs::remove_dir_all(&data).expect("the node has stopped");
    succeed(&[
        "backup",
        "restore",
        &backup,
        "--data",
        &data,
        "--name",
        "n1",
        "--initial-cluster",
        &members,
    ]);
    restored.restart(0);
    let client = &mut restored.client(0);
    assert_value(client, "LPOP k", &large);
    wait_for("free space", TIMEOUT, || (client.info("used_memory") < 1000.0).then_some(()));
}

fn assert_value(client: &mut Client, read: &str, expected: &[u8]) {
    match client.call_until_executed(&Vec::from_iter(read.split(' '))) {
        Reply::Bulk(value) => assert!(value == expected, "{read}: the value differs"),
        other => panic!("{read}: {other:?}"),
    }
}
