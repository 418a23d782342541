//! Files through the loss of nodes, corruption and restores.

use std::os::unix::fs::FileExt;

use super::*;

#[test]
fn an_upload_survives_the_loss_of_its_node_and_a_backup_restores_it() {
    let (mut f, contents) = (Fixture::start(3, &[]), random(8 * MIB + 1));
    let mut upload = f.wait(f.files.create("large"));
    f.wait(upload.write(&contents[..6 * MIB]));
    f.cluster.nodes[0].kill();
    f.wait(upload.write(&contents[6 * MIB..]));
    f.wait(upload.finish());
    f.wait(f.files.put("small", "inline"));
    f.cluster.nodes[0].start();
    f.cluster.nodes[0].wait_ready();
    f.wait_until_each_disk_has(contents.len());
    f.run("backup create backups");
    let later = f.wait(f.files.put("later", ""));
    f.cluster.nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(f.local("n1")).unwrap();
    f.run("backup restore backups --name n1 --data n1");
    f.cluster.nodes[0].start();
    f.cluster.nodes[0].wait_ready();
    assert_eq!(f.paths(""), "large small");
    assert!(f.wait(f.files.get("large")) == contents);
    assert_eq!(f.wait(f.files.get("small")), "inline");
    assert!(f.wait(f.files.put("later", random(MIB))).id > later.id);
}

#[test]
fn a_flipped_bit_in_a_chunk_is_not_served_and_its_node_is_rebuilt() {
    let (f, contents) = (Fixture::start(3, &[]), random(MIB));
    let node = &f.cluster.nodes[0];
    f.wait(f.files.put("a", &contents));
    f.wait_until_each_disk_has(MIB);
    wait_for("the peers' URLs", TIMEOUT, || fs::read(node.data().join("peer-urls.txt")).ok());
    let segment = fs::File::options().write(true).open(&segments(node)[0]).unwrap();
    segment.write_all_at(&[contents[500] ^ 1], 500).unwrap();
    let first_node_first = Files::new(f.runtime.block_on(async { remote(&f.cluster.clients()) }));
    assert!(f.wait(first_node_first.get("a")) == contents);
    wait_for("the repair", TIMEOUT, || {
        fs::read(segments(node).first()?).ok().filter(|own| *own == contents)
    });
}
