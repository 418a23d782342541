//! A Redis partition: which followers a busy leader replicates to, and whose clock expires keys.

use std::time::Duration;

use crate::{BulkRoom, Request, RequestToken, Response};
use bytes::Bytes;
use synod_base::NodeId;
use synod_base::Wire;
use synod_base::disk::Crash;
use synod_request::groups::{Call, CallError, LeaderCall, Outcome, PartitionKind};
use synod_resp::partition::{self, Answer, Batch, Ticket};

use crate::tests::groups::{ALL, FIRST};
use crate::tests::seconds;
use crate::tests::world::World;

struct Client {
    world: World,
    leader: NodeId,
    number: u64,
}

impl Client {
    fn new() -> Self {
        Client {
            world: World::new(3).with_groups_of(PartitionKind::REDIS, 1),
            leader: ALL[0],
            number: 0,
        }
    }

    fn send(&mut self, command: &'static str) -> RequestToken {
        self.send_through(self.leader, command)
    }

    fn send_through(&mut self, node: NodeId, command: &'static str) -> RequestToken {
        self.number += 1;
        let ticket = Ticket { lane: 0, number: self.number };
        let commands = vec![command.split(' ').map(Bytes::from).collect()];
        let request = partition::Request::Run(Batch { ticket, commands, ..Batch::default() });
        let call = LeaderCall::Execute(
            partition::Call { partition: 0, partitions: 1, request }.to_bytes(),
        );
        let call = Call::Leader { group: FIRST, call };
        self.world.request(node, Request::Groups { node: self.leader, call })
    }

    fn ask(&mut self, command: &'static str) -> String {
        let token = self.send(command);
        let Ok((_, Response::Groups(Ok(Outcome::Answer(bytes))))) = self.world.wait_for(token)
        else {
            panic!("{command}: {:?}", self.world.reply(token))
        };
        let Ok(Answer::Executed(executed)) = Answer::from_bytes(bytes) else {
            panic!("{command} did not run")
        };
        String::from_utf8_lossy(&executed.replies).trim_end().to_owned()
    }

    /// Counts to twenty in no time. The follower that was spoken to, and the one that was spared.
    fn burst(&mut self) -> [NodeId; 2] {
        let began = self.world.now;
        for count in 1..=20 {
            self.world.record_frames = count > 2;
            assert_eq!(self.ask("incr n"), format!(":{count}"));
        }
        assert_eq!(self.world.now, began);
        match [ALL[1], ALL[2]].map(|node| self.world.sent.iter().any(|sent| sent.1 == node)) {
            [true, false] => [ALL[1], ALL[2]],
            [false, true] => [ALL[2], ALL[1]],
            other => panic!("spoken to: {other:?}"),
        }
    }

    fn lose_leader(&mut self) {
        self.world.crash(self.leader, Crash::LoseUnsynced);
        self.world.advance(seconds(6));
        self.leader = *ALL[1..].iter().find(|node| self.world.replicas(**node)[0].leads).unwrap();
    }

    fn set_clocks(&mut self, nodes: &[NodeId], since_1970: u64) {
        for node in nodes {
            self.world.node_mut(*node).on_wall_clock(seconds(since_1970));
        }
        self.world.settle();
    }
}

#[test]
fn a_spared_follower_has_everything_ten_milliseconds_later() {
    let mut client = Client::new();
    let ([_, spared], world) = (client.burst(), &mut client.world);
    let deadline = world.node(ALL[0]).next_deadline();
    assert!(deadline <= world.now + Duration::from_millis(10));
    world.now = deadline;
    world.settle();
    // It has heard of each commit with the entry behind it.
    let [own, leaders] = [spared, ALL[0]].map(|node| world.replicas(node)[0].applied.index);
    assert_eq!(own.0 + 1, leaders.0);
}

#[test]
fn followers_hear_of_the_last_commit_by_a_heartbeat_and_then_rest() {
    let mut client = Client::new();
    assert_eq!(client.ask("incr n"), ":1");
    let world = &mut client.world;
    let last = world.replicas(ALL[0])[0].applied;
    assert!(ALL[1..].iter().all(|node| world.replicas(*node)[0].applied != last));
    world.advance(seconds(1));
    for node in ALL {
        let report = &world.replicas(node)[0];
        assert_eq!((report.applied, report.rests), (last, true));
    }
}

#[test]
fn a_spared_follower_takes_the_place_of_one_that_dies_within_a_tick() {
    for (command, reply) in [("incr n", ":21"), ("exists n", ":1")] {
        let mut client = Client::new();
        let ([needed, _], began) = (client.burst(), client.world.now);
        client.world.crash(needed, Crash::LoseUnsynced);
        assert_eq!(client.ask(command), reply);
        (0..10).for_each(|_| _ = client.ask(command));
        assert_eq!(client.world.now, began + Duration::from_millis(20));
    }
}

#[test]
fn a_leader_whose_followers_are_full_adds_nothing_but_reads_and_deletes() {
    let mut client = Client::new();
    for (node, reply) in [(ALL[1], ":1"), (ALL[2], "-OOM")] {
        client.world.node_mut(node).on_disk_full(true);
        client.world.advance(seconds(1));
        assert!(client.ask("incr n").starts_with(reply));
    }
    assert_eq!([client.ask("exists n"), client.ask("del n")], [":1", ":1"]);
}

#[test]
fn what_a_dead_leader_has_held_back_is_not_lost() {
    let mut client = Client::new();
    client.burst();
    client.lose_leader();
    assert_eq!(client.ask("incr n"), ":21");
}

#[test]
fn a_leader_whose_clock_jumps_expires_keys_by_the_time_of_the_majority() {
    let mut client = Client::new();
    client.set_clocks(&ALL, 100_000);
    assert_eq!(client.ask("set lock first ex 30"), "+OK");
    for wrong in [900_000, 1000] {
        client.set_clocks(&ALL[..1], wrong);
        assert_eq!(client.ask("ttl lock"), ":30");
    }
    client.world.advance(seconds(31));
    assert_eq!(client.ask("exists lock"), ":0");
}

#[test]
fn a_key_that_wrong_clocks_have_ended_stays_gone_and_later_ones_expire_in_time() {
    let mut client = Client::new();
    client.set_clocks(&ALL, 1000);
    assert_eq!(client.ask("set lock first ex 30"), "+OK");
    client.set_clocks(&ALL, 90_000);
    assert_eq!(client.ask("exists lock"), ":0");
    client.lose_leader();
    client.set_clocks(&ALL[1..], 1000);
    assert_eq!(client.ask("set lock second nx ex 30"), "+OK");
    for (time, left) in [(1020, ":10"), (1015, ":10"), (1031, ":-2")] {
        client.set_clocks(&ALL[1..], time);
        assert_eq!(client.ask("ttl lock"), left);
    }
}

impl Client {
    /// The leader's task for this command does not finish until `finish_command`.
    fn start_long_command(&mut self, command: &'static str) -> RequestToken {
        self.world.hosts.get_mut(&ALL[0]).unwrap().tasks_stuck = true;
        let token = self.send(command);
        self.world.settle();
        token
    }

    fn finish_command(&mut self, token: RequestToken) -> Result<Outcome, CallError> {
        self.world.hosts.get_mut(&ALL[0]).unwrap().tasks_stuck = false;
        match self.world.wait_for(token) {
            Ok((_, Response::Groups(result))) => result,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_long_command_causes_no_election_and_does_not_delay_coordination() {
    let mut client = Client::new();
    let term = client.world.replicas(ALL[0])[0].applied.term;
    let token = client.start_long_command("incr n");
    client.world.advance(seconds(4));
    let before = client.world.now;
    client.world.write(ALL[0], "key", "value");
    assert_eq!((client.world.now, client.world.reply(token)), (before, None));
    client.finish_command(token).unwrap();
    assert_eq!(client.ask("incr n"), ":2");
    assert_eq!(client.world.replicas(ALL[0])[0].applied.term, term);
}

#[test]
fn a_command_that_outlasts_its_term_has_no_effect_even_if_the_node_leads_again() {
    let mut client = Client::new();
    let token = client.start_long_command("incr n");
    for (from, to) in [(ALL[0], ALL[1]), (ALL[1], ALL[0])] {
        let call = LeaderCall::Reconfigure(vec![to, from, ALL[2]]);
        client.world.call(from, Call::Leader { group: FIRST, call }).unwrap();
        client.world.advance(seconds(1));
        assert!(client.world.replicas(to)[0].leads);
    }
    assert_eq!(client.finish_command(token), Err(CallError::NotLeader(ALL[0])));
    assert_eq!(client.ask("incr n"), ":1");
}

#[test]
fn behind_a_long_command_local_calls_wait_and_forwarded_ones_time_out_after_five_minutes() {
    for (duration, is_answered) in [(8, true), (310, false)] {
        let mut client = Client::new();
        let running = client.start_long_command("dbsize");
        let (local, forwarded) =
            (client.send("incr n"), client.send_through(ALL[1], "incrby n 10"));
        client.world.advance(seconds(duration));
        let answered =
            [running, local, forwarded].map(|token| client.finish_command(token).is_ok());
        assert_eq!(answered, [true, true, is_answered]);
        // The outcome of the call that timed out is unknown: it runs, but only once.
        assert_eq!(client.ask("incr n"), ":12");
    }
}

#[test]
fn a_replica_is_removed_after_its_running_task_and_stays_removed() {
    let mut client = Client::new();
    client.start_long_command("incr n");
    let call = Call::Remove(vec![(FIRST, None)]);
    let token = client.world.request(ALL[0], Request::Groups { node: ALL[0], call });
    client.world.advance(seconds(1));
    assert_eq!(client.world.reply(token), None);
    assert_eq!(client.finish_command(token), Ok(Outcome::Done));
    client.world.crash(ALL[0], Crash::KeepEverything);
    client.world.start(ALL[0]);
    assert_eq!(client.world.replicas(ALL[0]), []);
}

#[test]
fn a_change_that_does_not_fit_on_the_leader_or_a_majority_is_rolled_back() {
    let room = BulkRoom { write_bytes: 4_000_000, replication_bytes: 6_000_000, files: 1 };
    for short in [&ALL[..1], &ALL[1..]] {
        let mut client = Client::new();
        client.world.node_mut(ALL[2]).on_bulk_room(room);
        client.world.advance(seconds(1));
        assert_eq!(client.ask("eval return(redis.call('set','a',('x'):rep(2e6))) 0"), "+OK");
        // Entries that the followers have yet to apply would use up their room.
        client.world.advance(seconds(1));
        for node in short {
            client.world.node_mut(*node).on_bulk_room(room);
        }
        client.world.advance(seconds(1));
        for command in [
            "copy a b",
            "bitop not b a",
            "eval for\ti=1,20\tdo\tredis.pcall('set','b',('x'):rep(1e5+i))end 0",
        ] {
            assert!(client.ask(command).starts_with("-OOM not enough disk space"), "{command}");
            assert_eq!(client.ask("exists b"), ":0");
        }
        assert_eq!([client.ask("set b 1"), client.ask("del a")], ["+OK", ":1"]);
    }
}
