//! `backups follow` loses power again and again, also across a new chain, and `backups promote` is killed and
//! repeated. The result is the moment that it prints, and no older than one that `backups lag` has shown.

use std::time::{Duration, Instant};

use serde_json::Value;
use synod_client::system_time_ms;
use synod_testkit::cluster::wrapped;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, configuration, synod, wait_for};

use super::{check_moment, configure, members_flag, new_nodes, start_basic, start_new_chain};
use crate::faults::disk::Disk;
use crate::faults::node::Node;
use crate::faults::trial::Trial;
use crate::faults::unsynced::{LOSSES, Loss};
use crate::recovery::location::{Location, run, time_after};

#[test]
fn follow_and_promote() {
    let mut trial = Trial::new();
    let (is_location_gone, size) = (trial.choose(&[false, true]), trial.choose(&[1, 3]));
    let (mut cluster, location) = configure(&mut trial, size, "1h");
    start_basic(&mut cluster);
    let mut node = new_nodes(&cluster, "standby", 1).remove(0);
    let disk = Disk::of(&mut node);
    let mut standby = Standby { node, disk, shown_ms: 0 };
    let mut follower = cluster.under_load(|cluster, _| {
        location.wait_for_moment(system_time_ms());
        for is_first_chain in [true, false] {
            // The first two hit the loading of a base, and the others a standby that has a cut.
            for syncs in [("*", 10), ("*", 150)] {
                standby.lose_power_while_following(&mut trial, &location, syncs);
            }
            drop(standby.catch_up(&location));
            for syncs in [("*.log.part", 1), ("*", 40)] {
                standby.lose_power_while_following(&mut trial, &location, syncs);
            }
            if is_first_chain {
                trial.announce("a new chain under a standby");
                start_new_chain(cluster, &location);
                location.wait_for_moment(system_time_ms());
            }
        }
        standby.catch_up(&location)
    });
    if trial.random.bool() {
        follower.kill();
        cluster.under_load(|_, _| location.wait_for_moment(system_time_ms()));
    }
    cluster.kill();
    let last_ms = *location.ranges().last().unwrap().end();
    location.set_reachable(!is_location_gone);
    let shown_ms = standby.moment_ms();
    let moment_ms = standby.promote(&mut trial, &mut follower);
    assert!(moment_ms >= if is_location_gone { shown_ms } else { last_ms }, "{moment_ms}");
    standby.node.wrapper.clear();
    cluster.nodes = vec![standby.node];
    check_moment(&mut cluster, moment_ms);
}

struct Standby {
    node: Node,
    disk: Disk,
    /// The newest moment that `backups lag` has shown while nothing was running.
    shown_ms: u64,
}

impl Standby {
    fn follow(&self, location: &Location) -> Process {
        let mut command = wrapped(&self.node.wrapper, synod(&["backups", "follow"]));
        configuration::add_data_flag(location.add_to(&mut command), &self.node.data());
        Process::start("follow", &mut command, self.node.volume.parent().unwrap())
    }

    /// What a promotion would restore, or 0.
    fn moment_ms(&self) -> u64 {
        let output = run(synod(&["backups", "lag", "--json", "--data"]).arg(self.node.data()));
        match output {
            Ok(json) => json.parse::<Value>().unwrap()["moment"]
                .as_str()
                .map_or(0, |time| time_after("", time)),
            Err(error) => {
                assert!(error.contains("not the directory of a standby"), "{error}");
                0
            }
        }
    }

    /// Returns a follower that has a moment from after its start.
    fn catch_up(&self, location: &Location) -> Process {
        let (mut follower, started_ms) = (self.follow(location), system_time_ms());
        wait_for("the standby to catch up", 2 * TIMEOUT, || {
            assert!(follower.is_running() && !follower.stdout().contains("cannot follow"));
            (self.moment_ms() >= started_ms).then_some(())
        });
        follower
    }

    /// The power fails before one of the first syncs with this pattern, or else after a cut or two.
    fn lose_power_while_following(
        &mut self,
        trial: &mut Trial,
        location: &Location,
        (pattern, count): (&str, usize),
    ) {
        self.disk.cut_before_sync(trial.random.usize(1..=count), pattern);
        let mut follower = self.follow(location);
        let deadline = Instant::now() + Duration::from_millis(trial.random.u64(5000..8000));
        wait_for("the power loss", TIMEOUT, || {
            (!follower.is_running() || Instant::now() > deadline).then_some(())
        });
        let has_exited = !follower.is_running();
        follower.kill();
        let (cut, output) = (self.disk.take_cut(), follower.stdout() + &follower.stderr());
        assert!(cut.is_some() || !has_exited, "the follower has exited by itself");
        assert!(!output.contains("cannot follow") && !output.contains(" panicked at "), "{output}");
        let loss = trial.random.choice(LOSSES).unwrap();
        trial.announce(&format!("power loss ({loss:?}) in a standby, before the sync of {cut:?}"));
        self.disk.lose_power(loss, &mut trial.random);
        let shown_ms = self.moment_ms();
        assert!(shown_ms >= self.shown_ms, "the standby has gone back");
        self.shown_ms = shown_ms;
    }

    /// Kills each attempt a little later than the last, until one ends. Returns the moment that it prints.
    fn promote(&self, trial: &mut Trial, follower: &mut Process) -> u64 {
        let (members, mut count) = (members_flag(std::slice::from_ref(&self.node)), 0);
        loop {
            count += trial.random.usize(1..=count / 2 + 4);
            self.disk.cut_before_sync(count, "*");
            let output = run(&mut self.node.command(&["backups", "promote", &members]));
            let cut = self.disk.take_cut();
            println!("{output:?}");
            match output {
                Ok(output) => {
                    assert!(!follower.is_running());
                    self.disk.lose_power(Loss::All, &mut trial.random);
                    return time_after("with the cluster as of ", &output);
                }
                Err(error) => assert!(cut.is_some(), "{error}"),
            }
            trial.announce(&format!("a killed promotion, before the sync of {cut:?}"));
        }
    }
}
