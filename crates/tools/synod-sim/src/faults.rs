//! The fault plan: which faults a seed injects, when, and how they end.
//!
//! Each seed draws its own mix (some have crashes only, others only a bad network), so that rare
//! combinations come up. Faults stop at the end of the plan; then everything is healed.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use synod_base::NodeId;
use synod_base::disk::Crash;
use synod_node::BulkRoom;

use crate::history::TrueTime;
use crate::network::LinkQuality;
use crate::world::World;

/// Milliseconds in nanoseconds.
pub const MILLIS: u64 = 1_000_000;

/// Every kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fault {
    /// Two sets of hosts cannot reach each other.
    Partition,
    /// One host is cut off in both directions.
    Isolation,
    /// One direction between two hosts is dead.
    OneWay,
    /// Some frames are lost, doubled, late.
    LossyNetwork,
    /// A machine loses power; un-synced writes are lost or half kept.
    PowerLoss,
    /// A process dies; its writes survive.
    ProcessCrash,
    /// For a while, machines lose power right after they have handed a vote or a new term to the log,
    /// and are back within milliseconds.
    VoteCrash,
    /// All machines lose power at once.
    Blackout,
    /// A process is stopped for a while, then goes on as if nothing had been.
    Pause,
    /// Like `Pause`, for the leader.
    LeaderPause,
    /// A follower's clock jumps ahead.
    ClockJump,
    /// A disk has no room for a while.
    DiskFull,
    /// Some disks have room only for the key-value store for a while.
    BulkFull,
    /// An engine has no room for a while.
    EngineFull,
    /// Syncs take up to a hundred times as long for a while.
    SlowDisk,
    /// Only the links of one host work, and its link to the leader does not.
    Hub,
    /// Each sync of one host takes up to 2.5 s for a while.
    ThrottledDisk,
    /// The frames from one host, to it, or both, take up to 1.5 s longer for a while.
    SlowLink,
    /// A process is stopped again and again, and runs only briefly in between.
    ThrottledProcess,
}

impl Fault {
    /// All of them.
    pub const ALL: [Fault; 19] = [
        Fault::Partition,
        Fault::Isolation,
        Fault::OneWay,
        Fault::LossyNetwork,
        Fault::PowerLoss,
        Fault::ProcessCrash,
        Fault::VoteCrash,
        Fault::Blackout,
        Fault::Pause,
        Fault::LeaderPause,
        Fault::ClockJump,
        Fault::DiskFull,
        Fault::BulkFull,
        Fault::EngineFull,
        Fault::SlowDisk,
        Fault::Hub,
        Fault::ThrottledDisk,
        Fault::SlowLink,
        Fault::ThrottledProcess,
    ];

    /// Its name in the summary.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Fault::Partition => "partition",
            Fault::Isolation => "isolation",
            Fault::OneWay => "one_way",
            Fault::LossyNetwork => "bad_weather",
            Fault::PowerLoss => "power_loss",
            Fault::ProcessCrash => "process_crash",
            Fault::VoteCrash => "vote_crash",
            Fault::Blackout => "blackout",
            Fault::Pause => "pause",
            Fault::LeaderPause => "leader_pause",
            Fault::ClockJump => "clock_jump",
            Fault::DiskFull => "disk_full",
            Fault::BulkFull => "bulk_full",
            Fault::EngineFull => "engine_full",
            Fault::SlowDisk => "slow_disk",
            Fault::Hub => "hub",
            Fault::ThrottledDisk => "throttled_disk",
            Fault::SlowLink => "slow_link",
            Fault::ThrottledProcess => "throttled_process",
        }
    }
}

/// The action that ends a fault.
#[derive(Clone, Copy, Debug)]
pub enum Recovery {
    /// Start this host again.
    Start(NodeId),
    /// End partitions, and restore the link quality.
    HealNetwork,
    /// Give this host's disk and engine room.
    FreeSpace(NodeId),
    /// Let this host's disk be fast again.
    RestoreDiskSpeed(NodeId),
}

/// One seed's faults.
#[derive(Debug)]
pub struct FaultPlan {
    rng: Rng,
    enabled: Vec<Fault>,
    /// Longest pause between two faults, nanoseconds.
    pub max_gap: u64,
    /// Injections per kind of fault.
    pub injected: BTreeMap<Fault, u64>,
}

impl FaultPlan {
    /// Draws a mix.
    #[must_use]
    pub fn new(mut rng: Rng, faults: impl Iterator<Item = Fault>) -> Self {
        let mut enabled: Vec<Fault> = faults.filter(|_| rng.u8(..) < 100).collect();
        if enabled.is_empty() {
            enabled.push(Fault::PowerLoss);
        }
        let max_gap = rng.u64(300..6_000) * MILLIS;
        FaultPlan { rng, enabled, max_gap, injected: BTreeMap::new() }
    }

    /// The time of the next injection.
    pub fn next_at(&mut self, now: TrueTime) -> TrueTime {
        now + self.rng.u64(50 * MILLIS..=self.max_gap)
    }

    /// Injects a fault. Returns the hosts that crashed, and the recoveries with their times.
    pub fn inject_fault(&mut self, world: &mut World) -> (Vec<NodeId>, Vec<(TrueTime, Recovery)>) {
        let fault = self.enabled[self.rng.usize(..self.enabled.len())];
        let hosts: Vec<NodeId> = world.hosts.keys().copied().collect();
        let victim = hosts[self.rng.usize(..hosts.len())];
        let leader = hosts.iter().copied().find(|id| world.hosts[id].claims_leadership());
        let end = world.now + self.rng.u64(100 * MILLIS..5_000 * MILLIS);
        *self.injected.entry(fault).or_default() += 1;
        match fault {
            Fault::Partition => self.partition(world, &hosts),
            Fault::Isolation => isolate(world, &hosts, leader.unwrap_or(victim)),
            Fault::Hub => {
                let spokes: Vec<NodeId> =
                    hosts.iter().copied().filter(|id| *id != victim).collect();
                for spoke in &spokes {
                    isolate(world, if leader == Some(*spoke) { &hosts } else { &spokes }, *spoke);
                }
            }
            Fault::OneWay => {
                for other in hosts.iter().filter(|id| **id != victim) {
                    if self.rng.bool() {
                        world.network.cut(victim, *other);
                    } else {
                        world.network.cut(*other, victim);
                    }
                }
            }
            Fault::LossyNetwork => world.network.quality = self.quality(),
            Fault::PowerLoss | Fault::ProcessCrash => {
                let crash = self.crash_mode(fault);
                world.crash(victim, crash);
                return (vec![victim], vec![(end, Recovery::Start(victim))]);
            }
            Fault::VoteCrash => {
                // A new election, with late frames, so that more than one candidate asks in a term.
                world.network.quality = self.quality();
                for host in world.hosts.values_mut() {
                    host.vote_crashes = self.rng.u32(0..4);
                }
                world.pause(leader.unwrap_or(victim), end - world.now);
            }
            Fault::Blackout => {
                let mut recoveries = Vec::new();
                for id in &hosts {
                    let crash = self.crash_mode(Fault::PowerLoss);
                    world.crash(*id, crash);
                    recoveries
                        .push((world.now + self.rng.u64(1..3_000) * MILLIS, Recovery::Start(*id)));
                }
                return (hosts, recoveries);
            }
            Fault::Pause => world.pause(victim, end - world.now),
            Fault::LeaderPause => world.pause(leader.unwrap_or(victim), end - world.now),
            Fault::ClockJump => {
                // A jump would end a follower's promise early, which leader leases assume not to happen.
                let has_leases = world.hosts.values().any(|host| host.has_leader_leases);
                if !has_leases && !world.hosts[&victim].claims_leadership() {
                    world.jump_clock(victim, Duration::from_millis(self.rng.u64(100..20_000)));
                }
            }
            Fault::BulkFull => {
                let mut recoveries = Vec::new();
                for id in hosts {
                    if id == victim || self.rng.u8(..4) == 0 {
                        let write_bytes = self.rng.u64(..2) * self.rng.u64(..20_000);
                        let replication_bytes = write_bytes + self.rng.u64(..2) * 20_000;
                        set_bulk_room(
                            world,
                            id,
                            BulkRoom { write_bytes, replication_bytes, files: u64::MAX },
                        );
                        recoveries.push((end, Recovery::FreeSpace(id)));
                    }
                }
                return (Vec::new(), recoveries);
            }
            Fault::DiskFull => {
                let disk = &world.hosts[&victim].disk;
                disk.set_capacity(Some(disk.used_bytes()));
                return (Vec::new(), vec![(end, Recovery::FreeSpace(victim))]);
            }
            Fault::EngineFull => {
                world.hosts[&victim].engine.set_full(true);
                return (Vec::new(), vec![(end, Recovery::FreeSpace(victim))]);
            }
            Fault::SlowDisk => {
                if let Some(host) = world.hosts.get_mut(&victim) {
                    host.sync_nanos = self.rng.u64(1..200) * MILLIS;
                    match self.rng.u8(..4) {
                        0 => host.engine.set_behind(true),
                        1 => host.hangs_until = end,
                        _ => {}
                    }
                }
                return (Vec::new(), vec![(end, Recovery::RestoreDiskSpeed(victim))]);
            }
            Fault::ThrottledDisk => {
                if let Some(host) = world.hosts.get_mut(&victim) {
                    host.sync_interval_nanos = self.rng.u64(200..2_500) * MILLIS;
                }
                return (Vec::new(), vec![(end, Recovery::RestoreDiskSpeed(victim))]);
            }
            Fault::SlowLink => {
                let (nanos, directions) = (self.rng.u64(200..1_500) * MILLIS, self.rng.u8(..3));
                for other in hosts {
                    if directions != 0 {
                        world.network.slow_down(victim, other, nanos);
                    }
                    if directions != 1 {
                        world.network.slow_down(other, victim, nanos);
                    }
                }
            }
            Fault::ThrottledProcess => {
                world.throttle(victim, self.rng.u64(200..700) * MILLIS, end);
            }
        }
        (Vec::new(), vec![(end, Recovery::HealNetwork)])
    }

    fn crash_mode(&mut self, fault: Fault) -> Crash {
        if fault == Fault::ProcessCrash {
            Crash::KeepEverything
        } else if self.rng.bool() {
            Crash::LoseUnsynced
        } else {
            Crash::KeepRandomSubset
        }
    }

    fn partition(&mut self, world: &mut World, hosts: &[NodeId]) {
        let sides: Vec<bool> = hosts.iter().map(|_| self.rng.bool()).collect();
        for (a, side_a) in hosts.iter().zip(&sides) {
            for (b, side_b) in hosts.iter().zip(&sides) {
                if side_a != side_b {
                    world.network.cut(*a, *b);
                }
            }
        }
    }

    fn quality(&mut self) -> LinkQuality {
        let mut sometimes = |most: u32| if self.rng.bool() { self.rng.u32(0..most) } else { 0 };
        let (loss, duplicates, stragglers) = (sometimes(3_000), sometimes(3_000), sometimes(2_000));
        let max_delay = self.rng.u64(1..40) * MILLIS;
        LinkQuality { loss, duplicates, min_delay: 100_000, max_delay, stragglers }
    }
}

impl Recovery {
    /// Ends the fault. Restarting a host is left to the caller.
    pub fn apply(self, world: &mut World) -> Option<NodeId> {
        match self {
            Recovery::Start(id) => return Some(id),
            Recovery::HealNetwork => {
                world.network.heal();
                world.network.quality = LinkQuality::HEALTHY;
            }
            Recovery::FreeSpace(id) => {
                set_bulk_room(world, id, BulkRoom::UNLIMITED);
                if let Some(host) = world.hosts.get(&id) {
                    host.disk.set_capacity(None);
                    host.engine.set_full(false);
                }
            }
            Recovery::RestoreDiskSpeed(id) => {
                if let Some(host) = world.hosts.get_mut(&id) {
                    (host.sync_nanos, host.sync_interval_nanos) = (200_000, 0);
                    host.engine.set_behind(false);
                }
            }
        }
        None
    }
}

fn set_bulk_room(world: &mut World, id: NodeId, room: BulkRoom) {
    if let Some(process) = world.hosts.get_mut(&id).and_then(|host| host.process.as_mut()) {
        process.node.on_bulk_room(room);
    }
}

fn isolate(world: &mut World, hosts: &[NodeId], one: NodeId) {
    for other in hosts.iter().filter(|id| **id != one) {
        world.network.cut(one, *other);
        world.network.cut(*other, one);
    }
}
