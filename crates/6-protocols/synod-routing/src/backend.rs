//! Chooses the instance for each attempt of a route, and learns from the outcomes.
//!
//! A target is drawn by weight, and `synod-rpc`'s balancer chooses among its instances. If that target has no
//! healthy instance left to try, the route's other targets are used. Unhealthy instances come last.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use synod_base::Revision;
use synod_registry::{Catalog, Instance, InstanceRecord};
use synod_rpc::shared::{Balancer, RetryBudget};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::breaker::{Breaker, Unavailable};
use crate::outlier::{Failures, Health};
use crate::page::{FailedPages, Page};
use crate::route::{Route, Target};

/// The caller's handle for one process of an instance.
pub trait Endpoint {
    /// Unique, and never reused.
    fn id(&self) -> u64;

    /// Its open requests on all routes.
    fn load(&self) -> u32;
}

/// The balancing state of one route. Times are relative to an arbitrary start.
pub struct Backend<E> {
    route: Arc<Route>,
    index: Option<Revision>,
    /// One for each target with a weight above 0.
    pools: Vec<Pool<E>>,
    budget: RetryBudget,
    random: Rng,
    /// The next request for one of these pages avoids this endpoint, to see whether another serves it.
    suspect: Option<(u64, FailedPages)>,
    /// False if no instance has failures, so that a success need not visit them.
    may_have_failures: bool,
}

struct Pool<E> {
    target: Target,
    index: Option<Revision>,
    /// Sorted by endpoint ID.
    members: Vec<Member<E>>,
    balancer: Balancer,
    breaker: Breaker,
}

struct Member<E> {
    record: Arc<InstanceRecord>,
    endpoint: Arc<E>,
    health: Health,
}

/// Where an attempt goes. It must be passed to [`Backend::on_outcome`] exactly once.
pub struct Choice<E> {
    pub endpoint: Arc<E>,
    /// The position of its target among those with a weight above 0.
    pub pool: usize,
    page: Page,
}

/// How an attempt ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Success,
    /// A response such as 500, which counts against the instance but not against the whole target.
    ServerError,
    /// A timeout, a broken connection, or a response such as 503.
    Failure,
    Unreachable,
    /// It says nothing about the instance.
    Canceled,
}

impl<E: Endpoint> Backend<E> {
    /// A backend without instances.
    #[must_use]
    pub fn new(route: Arc<Route>, random: Rng) -> Self {
        let pool = |target: &Target| {
            let (index, members, balancer, breaker) = Default::default();
            Pool { target: target.clone(), index, members, balancer, breaker }
        };
        let pools = route.targets.iter().filter(|target| target.weight > 0).map(pool).collect();
        Backend {
            route,
            index: None,
            pools,
            budget: RetryBudget::default(),
            random,
            suspect: None,
            may_have_failures: false,
        }
    }

    /// Updates the instances if the catalog has changed.
    pub fn follow(
        &mut self,
        catalog: &Catalog,
        zone: Option<&str>,
        endpoint_of: impl Fn(&InstanceRecord) -> Arc<E>,
    ) {
        if self.index.replace(catalog.index()) == Some(catalog.index()) {
            return;
        }
        for pool in &mut self.pools {
            let service = catalog.service(&pool.target.service);
            if pool.index.replace(service.index) == Some(service.index) {
                continue;
            }
            let state = |one: Member<E>| (one.endpoint.id(), one);
            let known: BTreeMap<_, _> = pool.members.drain(..).map(state).collect();
            let fixed: Vec<_> = pool.target.fixed_instances().map(record_of).collect();
            let registered = service
                .routable()
                .filter(|one| fixed.is_empty() && pool.target.selects(&one.instance));
            for record in registered.chain(&fixed) {
                let endpoint = endpoint_of(record);
                let before = known.get(&endpoint.id()).map(|one| one.health);
                if before.is_none() {
                    pool.breaker.reset();
                }
                let health = before.unwrap_or_default();
                pool.members.push(Member { record: record.clone(), endpoint, health });
            }
            synod_base::sort::by_key(&mut pool.members, |member| member.endpoint.id());
            let instances: Vec<_> = pool.members.iter().map(|one| &one.record.instance).collect();
            pool.balancer = Balancer::new(&instances, zone, self.route.hash_by.is_some());
        }
    }

    /// Starts an attempt. `tried` has the endpoint IDs of the request's earlier attempts.
    pub fn choose(
        &mut self,
        key: Option<&[u8]>,
        page: Page,
        tried: &[u64],
        now: Duration,
    ) -> Result<Choice<E>, Unavailable> {
        if tried.is_empty() {
            self.budget.on_call();
        }
        let suspect = self.suspect.take_if(|(_, pages)| pages.covers(page)).map(|(id, _)| id);
        let (drawn, mut reason) = (self.draw_target(key), Unavailable::NoInstance);
        for (must_be_new, must_be_healthy) in
            [(true, true), (true, false), (false, true), (false, false)]
        {
            let is_eligible = |member: &Member<E>| {
                let id = member.endpoint.id();
                (!must_be_new || !tried.contains(&id) && suspect != Some(id))
                    && (!must_be_healthy || member.health.is_usable(now))
            };
            for pool in (drawn..self.pools.len()).chain(0..drawn) {
                // A request that the breaker has admitted may still try the target's other instances.
                let is_admitted = must_be_new && tried.iter().any(|id| self.pools[pool].has(*id));
                match self.pools[pool].choose(
                    &self.route,
                    key,
                    (!is_admitted).then_some(page),
                    &mut self.random,
                    now,
                    is_eligible,
                ) {
                    Ok(endpoint) => return Ok(Choice { endpoint, pool, page }),
                    Err(unavailable) => reason = reason.max(unavailable),
                }
            }
        }
        Err(reason)
    }

    /// As [`Self::choose`], but a first attempt without a key goes to the first of the `preferred` endpoints
    /// that is healthy and has room.
    pub fn choose_preferring(
        &mut self,
        preferred: &[u64],
        key: Option<&[u8]>,
        page: Page,
        tried: &[u64],
        now: Duration,
    ) -> Result<Choice<E>, Unavailable> {
        for id in preferred.iter().filter(|_| key.is_none() && tried.is_empty()) {
            let is_eligible =
                |member: &Member<E>| member.endpoint.id() == *id && member.health.is_usable(now);
            for (pool, instances) in self.pools.iter_mut().enumerate() {
                if let Ok(endpoint) = instances.choose(
                    &self.route,
                    None,
                    Some(page),
                    &mut self.random,
                    now,
                    is_eligible,
                ) {
                    self.budget.on_call();
                    return Ok(Choice { endpoint, pool, page });
                }
            }
        }
        self.choose(key, page, tried, now)
    }

    /// With a key, a client stays with one side of a canary release.
    fn draw_target(&mut self, key: Option<&[u8]>) -> usize {
        if self.pools.len() == 1 {
            return 0;
        }
        let mut weights = self.pools.iter().map(|pool| u64::from(pool.target.weight));
        let sample =
            key.map_or_else(|| self.random.u32(..), |key| xxh3_64_with_seed(key, 1) as u32);
        let (point, mut sum) = ((u64::from(sample) * weights.clone().sum::<u64>()) >> 32, 0);
        let drawn = weights.position(|weight| {
            sum += weight;
            point < sum
        });
        drawn.expect("the point is below the sum of all weights")
    }

    /// Ends an attempt. Returns whether this ejected its instance.
    pub fn on_outcome(&mut self, choice: &Choice<E>, outcome: Outcome, now: Duration) -> bool {
        let Pool { members, breaker, .. } = &mut self.pools[choice.pool];
        breaker.on_end();
        let found = members.binary_search_by_key(&choice.endpoint.id(), |one| one.endpoint.id());
        let Ok(at) = found else { return false };
        let health = &mut members[at].health;
        let was_failing = health.failures.reach_limit(&self.route.outlier_ejection)
            && health.failures.pages.covers(choice.page);
        match outcome {
            Outcome::Success => health.on_success(),
            Outcome::Unreachable => health.on_unreachable(now),
            Outcome::ServerError | Outcome::Failure => health.on_failure(choice.page),
            Outcome::Canceled => health.on_canceled(),
        }
        match outcome {
            Outcome::Success | Outcome::ServerError => breaker.reset(),
            Outcome::Failure | Outcome::Unreachable => {
                let (id, all) = (choice.endpoint.id(), members.iter().map(|one| one.endpoint.id()));
                breaker.on_failure(&self.route.circuit_breaker, choice.page, id, all, now);
            }
            Outcome::Canceled => {}
        }
        if outcome == Outcome::Success && self.may_have_failures {
            self.suspect.take_if(|(id, _)| was_failing || *id == choice.endpoint.id());
            self.compare_with_success(choice.page, was_failing);
        }
        matches!(outcome, Outcome::ServerError | Outcome::Failure)
            && self.eject_outlier(choice.pool, at, now)
    }

    /// If the instance that has served `page` was failing too, a common fault has ended.
    fn compare_with_success(&mut self, page: Page, was_failing: bool) {
        self.may_have_failures = false;
        for Member { health, .. } in self.pools.iter_mut().flat_map(|pool| &mut pool.members) {
            if was_failing {
                health.failures = Failures::default();
            }
            health.failures.is_outlier |= health.failures.pages.covers(page);
            self.may_have_failures |= health.has_failures();
        }
    }

    /// After a failure of the member at this position. Returns whether it is ejected now.
    fn eject_outlier(&mut self, pool: usize, at: usize, now: Duration) -> bool {
        self.may_have_failures = true;
        let (members, options) = (&mut self.pools[pool].members, &self.route.outlier_ejection);
        let Member { health, endpoint, .. } = &members[at];
        if health.is_ejected(now) || !health.failures.reach_limit(options) {
            return false;
        }
        if !health.failures.is_outlier {
            self.suspect = Some((endpoint.id(), health.failures.pages));
            return false;
        }
        let ejected = members.iter().filter(|one| one.health.is_ejected(now)).count();
        let may_eject = ejected < (members.len() * usize::from(options.max_percent) / 100).max(1);
        if may_eject {
            members[at].health.eject(options, now);
        }
        may_eject
    }

    /// Whether a healthy instance is not among the endpoints in `tried`.
    #[must_use]
    pub fn has_untried(&self, tried: &[u64], now: Duration) -> bool {
        let mut members = self.pools.iter().flat_map(|pool| &pool.members);
        members.any(|one| one.health.is_usable(now) && !tried.contains(&one.endpoint.id()))
    }

    /// Withdraws one retry from the budget, if it has one.
    pub fn try_retry(&mut self, now: Duration) -> bool {
        self.budget.try_retry(now)
    }
}

impl<E: Endpoint> Pool<E> {
    fn choose(
        &mut self,
        route: &Route,
        key: Option<&[u8]>,
        page: Option<Page>,
        random: &mut Rng,
        now: Duration,
        is_eligible: impl Fn(&Member<E>) -> bool,
    ) -> Result<Arc<E>, Unavailable> {
        if self.members.is_empty() {
            return Err(Unavailable::NoInstance);
        }
        self.breaker.check(&route.circuit_breaker, page, now)?;
        let mut within = |max_load_per_weight: f64| {
            self.balancer.choose(key, random, |position| {
                let member = &self.members[position];
                let (load, instance) = (member.endpoint.load(), &member.record.instance);
                let has_room = (instance.capacity == 0 || load < instance.capacity)
                    && f64::from(load) < max_load_per_weight * f64::from(instance.weight);
                (has_room && is_eligible(member)).then_some(load)
            })
        };
        let bounded = route.hash_load_factor.and_then(|factor| within(factor * self.mean_load()));
        let position = bounded.or_else(|| within(f64::INFINITY)).ok_or(Unavailable::Overloaded)?;
        self.breaker.on_start();
        self.members[position].health.on_start(route.connect_timeout, now);
        Ok(self.members[position].endpoint.clone())
    }

    fn has(&self, endpoint: u64) -> bool {
        self.members.iter().any(|member| member.endpoint.id() == endpoint)
    }

    /// Open requests per unit of weight, including the one that is about to start.
    fn mean_load(&self) -> f64 {
        let loads = self.members.iter().map(|member| f64::from(member.endpoint.load()));
        let weights = self.members.iter().map(|member| f64::from(member.record.instance.weight));
        (loads.sum::<f64>() + 1.0) / weights.sum::<f64>()
    }
}

fn record_of(instance: Instance) -> Arc<InstanceRecord> {
    let mut record = InstanceRecord::default();
    record.instance = instance;
    Arc::new(record)
}
