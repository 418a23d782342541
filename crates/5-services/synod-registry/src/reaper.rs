//! Selects the instances that have been critical for long enough to be deregistered.
//!
//! If most checked instances fail within a minute of each other, the network is the more likely cause.
//! Those instances are protected from removal, because nothing would register them again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::catalog::Service;
use crate::check::Status;
use crate::instance_record::InstanceRecord;

/// Tracks how long checks have been critical. Times are relative to an arbitrary start.
#[derive(Debug, Default)]
pub(crate) struct Reaper {
    services: BTreeMap<String, ServiceHealth>,
}

#[derive(Debug, Default)]
struct ServiceHealth {
    /// Instances with checks.
    count: usize,
    failed: BTreeMap<String, CriticalInstance>,
}

#[derive(Debug)]
struct CriticalInstance {
    record: Arc<InstanceRecord>,
    /// When each critical check became critical. Never empty.
    since: BTreeMap<String, Duration>,
    /// When it was last seen to be part of a mass failure.
    protected_at: Option<Duration>,
}

impl Reaper {
    /// Records the current state of a service.
    pub(crate) fn on_service(&mut self, name: &str, service: &Service, now: Duration) {
        let before = self.services.remove(name).unwrap_or_default();
        let mut checked = ServiceHealth::default();
        for (id, record) in &service.instances {
            let checks = &record.instance.checks;
            checked.count += usize::from(!checks.is_empty());
            let before = before.failed.get(id).filter(|one| one.record.created == record.created);
            let since = |id| before.and_then(|before| before.since.get(id)).copied().unwrap_or(now);
            let critical = checks.iter().filter(|one| record.state_of(one).0 == Status::Critical);
            let since: BTreeMap<_, _> =
                critical.map(|one| (one.id.clone(), since(&one.id))).collect();
            if !since.is_empty() {
                let protected_at = before.and_then(|before| before.protected_at);
                checked.failed.insert(
                    id.clone(),
                    CriticalInstance { record: record.clone(), since, protected_at },
                );
            }
        }
        if checked.count > 0 {
            self.services.insert(name.to_owned(), checked);
        }
    }

    /// The instances to deregister now.
    pub(crate) fn due(&mut self, now: Duration) -> Vec<Arc<InstanceRecord>> {
        let checked: usize = self.services.values().map(|checked| checked.count).sum();
        let all = self.services.values().flat_map(|checked| checked.failed.values());
        let mut times: Vec<Duration> = all.map(CriticalInstance::first).collect();
        times.sort_unstable();
        let mut due = Vec::new();
        for failed in self.services.values_mut().flat_map(|checked| checked.failed.values_mut()) {
            let at = failed.first();
            let together = times.partition_point(|other| *other <= at + MASS_FAILURE_WINDOW)
                - times.partition_point(|other| *other + MASS_FAILURE_WINDOW < at);
            if together > MAX_ISOLATED_FAILURES.max(checked / 2) {
                failed.protected_at = Some(now);
            } else if failed.is_expired(now) {
                due.push(failed.record.clone());
            }
        }
        due
    }
}

impl CriticalInstance {
    fn first(&self) -> Duration {
        self.since.values().copied().min().unwrap_or_default()
    }

    /// The timeout restarts after protection, because instances are not all probed as soon as the network
    /// heals.
    fn is_expired(&self, now: Duration) -> bool {
        self.record.instance.checks.iter().filter(|one| one.deregister_after_ms > 0).any(|check| {
            let probed = self.protected_at.map(|at| at + Duration::from_millis(check.interval_ms));
            let since =
                self.since.get(&check.id).map(|since| probed.unwrap_or_default().max(*since));
            since.is_some_and(|at| now >= at + Duration::from_millis(check.deregister_after_ms))
        })
    }
}

const MASS_FAILURE_WINDOW: Duration = Duration::from_secs(60);
/// This many failures never count as a mass failure.
const MAX_ISOLATED_FAILURES: usize = 2;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Check, Instance, Probe};

    /// Ten instances, of which the first are critical.
    fn service(critical: usize) -> Service {
        let instance = |number: usize| {
            let initial = if number < critical { Status::Critical } else { Status::Passing };
            let check =
                Check { initial, deregister_after_ms: 90_000, ..Check::new("c", Probe::Told) };
            let instance = Instance { checks: vec![check], ..Instance::default() };
            (number.to_string(), Arc::new(InstanceRecord { instance, ..InstanceRecord::default() }))
        };
        Service { instances: (0..10).map(instance).collect(), ..Service::default() }
    }

    /// For each time and number of critical instances, returns how many are due for removal.
    fn due<const N: usize>(story: [(u64, usize); N]) -> [usize; N] {
        let mut reaper = Reaper::default();
        story.map(|(seconds, critical)| {
            reaper.on_service("web", &service(critical), Duration::from_secs(seconds));
            reaper.due(Duration::from_secs(seconds)).len()
        })
    }

    #[test]
    fn who_stays_critical_for_its_time_is_removed() {
        assert_eq!(due([(0, 2), (50, 1), (60, 2), (89, 2), (90, 2), (150, 2)]), [0, 0, 0, 0, 1, 2]);
    }

    #[test]
    fn most_that_fail_together_stay_also_while_they_come_back() {
        let story = [(0, 4), (10, 10), (3_600, 10), (3_601, 4), (3_610, 1), (3_700, 1)];
        assert_eq!(due(story), [0, 0, 0, 0, 0, 1]);
    }
}
