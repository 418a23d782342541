//! Which instances have been critical for so long that they are removed.
//!
//! When most of all checked instances fail within a minute of each other, the fault is more likely between
//! them and the registry. None of those is removed: nobody would register them again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::catalog::Service;
use crate::check::Status;
use crate::listed::Listed;

/// What is critical since when. Times count from any beginning.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    services: BTreeMap<String, Checked>,
}

#[derive(Debug, Default)]
struct Checked {
    /// Instances with checks.
    count: usize,
    failed: BTreeMap<String, Failed>,
}

#[derive(Debug)]
struct Failed {
    listed: Arc<Listed>,
    /// Since when each of its critical checks is; one at least.
    since: BTreeMap<String, Duration>,
    /// When it was last seen to be one of very many.
    spared_at: Option<Duration>,
}

impl Sweep {
    /// A service is like this now.
    pub(crate) fn on_service(&mut self, name: &str, service: &Service, now: Duration) {
        let before = self.services.remove(name).unwrap_or_default();
        let mut checked = Checked::default();
        for (id, listed) in &service.instances {
            let checks = &listed.instance.checks;
            checked.count += usize::from(!checks.is_empty());
            let before = before.failed.get(id).filter(|one| one.listed.created == listed.created);
            let since = |id| before.and_then(|before| before.since.get(id)).copied().unwrap_or(now);
            let critical = checks.iter().filter(|one| listed.state_of(one).0 == Status::Critical);
            let since: BTreeMap<_, _> =
                critical.map(|one| (one.id.clone(), since(&one.id))).collect();
            if !since.is_empty() {
                let spared_at = before.and_then(|before| before.spared_at);
                checked
                    .failed
                    .insert(id.clone(), Failed { listed: listed.clone(), since, spared_at });
            }
        }
        if checked.count > 0 {
            self.services.insert(name.to_owned(), checked);
        }
    }

    /// Those to remove now.
    pub(crate) fn due(&mut self, now: Duration) -> Vec<Arc<Listed>> {
        let checked: usize = self.services.values().map(|checked| checked.count).sum();
        let all = self.services.values().flat_map(|checked| checked.failed.values());
        let mut times: Vec<Duration> = all.map(Failed::first).collect();
        times.sort_unstable();
        let mut due = Vec::new();
        for failed in self.services.values_mut().flat_map(|checked| checked.failed.values_mut()) {
            let at = failed.first();
            let together = times.partition_point(|other| *other <= at + TOGETHER)
                - times.partition_point(|other| *other + TOGETHER < at);
            if together > FEW.max(checked / 2) {
                failed.spared_at = Some(now);
            } else if failed.is_over(now) {
                due.push(failed.listed.clone());
            }
        }
        due
    }
}

impl Failed {
    fn first(&self) -> Duration {
        self.since.values().copied().min().unwrap_or_default()
    }

    /// Who was spared has its whole time again: when the network is back, not all are probed at once.
    fn is_over(&self, now: Duration) -> bool {
        self.listed.instance.checks.iter().filter(|one| one.deregister_after_ms > 0).any(|check| {
            let probed = self.spared_at.map(|at| at + Duration::from_millis(check.interval_ms));
            let since =
                self.since.get(&check.id).map(|since| probed.unwrap_or_default().max(*since));
            since.is_some_and(|at| now >= at + Duration::from_millis(check.deregister_after_ms))
        })
    }
}

const TOGETHER: Duration = Duration::from_secs(60);
/// So many are never a mass.
const FEW: usize = 2;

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
            (number.to_string(), Arc::new(Listed { instance, ..Listed::default() }))
        };
        Service { instances: (0..10).map(instance).collect(), ..Service::default() }
    }

    /// At each time so many are critical: how many are due then.
    fn due<const N: usize>(story: [(u64, usize); N]) -> [usize; N] {
        let mut sweep = Sweep::default();
        story.map(|(seconds, critical)| {
            sweep.on_service("web", &service(critical), Duration::from_secs(seconds));
            sweep.due(Duration::from_secs(seconds)).len()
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
