//! Canaries, bounded hashing, ejection and the circuit breaker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use serde_json::json;
use synod_base::Revision;
use synod_client::mirror::Records;
use synod_registry::Catalog;
use synod_request::kv::KeyValue;

use crate::backend::Outcome::{Failure, ServerError, Success, Unreachable};
use crate::backend::{Backend, Endpoint, Outcome};
use crate::breaker::Unavailable;
use crate::page::Page;
use crate::table::RouteTable;

struct Numbered(u64, AtomicU32);

impl Endpoint for Numbered {
    fn id(&self) -> u64 {
        self.0
    }

    fn load(&self) -> u32 {
        self.1.load(Relaxed)
    }
}

/// A route over the instances 0 to 2 of `web`, each tagged with its number.
fn backend(route: &str) -> Backend<Numbered> {
    let record = |id| {
        let instance = json!({ "service": "web", "id": id, "host": "a", "port": 1, "tags": [id] });
        let value = json!({ "instance": instance }).to_string().into();
        KeyValue { key: format!("synod/services/web/{id}").into(), value, ..KeyValue::default() }
    };
    let table = RouteTable::parse(&format!("[[route]]\nname = 'a'\n{route}")).unwrap();
    let mut backend = Backend::new(table.routes()[0].clone().into(), fastrand::Rng::with_seed(1));
    let catalog = Catalog::load(Revision(1), ["0", "1", "2"].map(record).into());
    backend.follow(&catalog, None, |one| {
        Arc::new(Numbered(one.instance.id.parse().unwrap(), 0.into()))
    });
    backend
}

/// How many of 1,000 requests each instance gets, if it responds with its outcome.
fn spread(backend: &mut Backend<Numbered>, second: u64, outcomes: [Outcome; 3]) -> [u32; 3] {
    let (mut counts, now) = ([0; 3], Duration::from_secs(second));
    for _ in 0..1_000 {
        let Ok(choice) = backend.choose(None, Page::of("/"), &[], now) else { continue };
        counts[choice.endpoint.0 as usize] += 1;
        backend.on_outcome(&choice, outcomes[choice.endpoint.0 as usize], now);
    }
    counts
}

#[test]
fn a_canary_gets_its_weight_and_the_others_cover_for_it() {
    let mut backend = backend(
        "targets = [{ service = 'web', tag = '0', weight = 9 }, { service = 'web', tag = '1' },
                    { service = 'web', tag = '2', weight = 0 }]",
    );
    assert!(matches!(spread(&mut backend, 0, [Success; 3]), [_, 75..=125, 0]));
    assert_eq!(spread(&mut backend, 0, [Success, Unreachable, Success]), [999, 1, 0]);
    assert!(matches!(spread(&mut backend, 1, [Success; 3]), [_, 75..=125, 0]));
}

#[test]
fn ejections_end_on_time_and_leave_most_instances() {
    let mut backend = backend("service = 'web'");
    let at_first = [0, 29, 30, 59, 90]
        .map(|second| spread(&mut backend, second, [ServerError, Success, Success])[0]);
    assert_eq!(at_first, [5, 0, 5, 0, 5]);
    assert!(matches!(spread(&mut backend, 91, [Success, ServerError, Success]), [0, 400..=600, _]));
}

#[test]
fn the_breaker_ignores_a_burst_then_pauses_only_the_page_that_fails() {
    let mut backend = backend("service = 'web'");
    let sent = [0, 1, 2, 3, 4]
        .map(|second| spread(&mut backend, second, [Failure; 3]).iter().sum::<u32>());
    assert!(matches!(sent, [1_000, 1, 0, 3..=30, 0]), "{sent:?}");
    let mut refusal =
        |path, second| backend.choose(None, Page::of(path), &[], Duration::from_secs(second)).err();
    assert_eq!([refusal("/", 4), refusal("/other", 4)], [Some(Unavailable::CircuitOpen), None]);
    assert!((0..1_000).all(|_| refusal("/", 5).is_none()), "although none of them has ended");
}

#[test]
fn one_instance_that_still_fails_after_a_pause_does_not_start_another() {
    for outcome in [Unreachable, Failure] {
        let (mut backend, now) = (backend("service = 'web'"), Duration::from_secs(3));
        for second in 0..2 {
            spread(&mut backend, second, [Failure; 3]);
        }
        let probe = backend.choose(None, Page::of("/"), &[], now).unwrap();
        backend.on_outcome(&probe, outcome, now);
        assert_eq!(spread(&mut backend, 3, [Success; 3]).iter().sum::<u32>(), 1_000);
    }
}

#[test]
fn the_request_that_opens_the_breaker_still_tries_the_other_instances() {
    let (mut backend, now) = (backend("service = 'web'"), Duration::from_secs(60));
    spread(&mut backend, 0, [Failure; 3]);
    let first = backend.choose(None, Page::of("/"), &[], now).unwrap();
    backend.on_outcome(&first, Unreachable, now);
    let repeated = backend.choose(None, Page::of("/"), &[0, 1, 2], now);
    assert_eq!(repeated.err(), Some(Unavailable::CircuitOpen));
    let second = backend.choose(None, Page::of("/"), &[first.endpoint.0], now).unwrap();
    backend.on_outcome(&second, Success, now);
    assert_eq!(spread(&mut backend, 60, [Success; 3]).iter().sum::<u32>(), 1_000);
}

#[test]
fn a_sticky_client_moves_only_if_another_instance_serves_what_its_own_fails() {
    for (outcome, names) in
        [ServerError, Failure].into_iter().flat_map(|one| [(one, '0'..='9'), (one, 'a'..='z')])
    {
        let mut backend = backend("service = 'web'\nhash_by = 'client'");
        let mut get = |path: &str, second, fails: &dyn Fn(u64) -> bool| {
            let now = Duration::from_secs(second);
            let choice = backend.choose(Some(b"client"), Page::of(path), &[], now).ok()?;
            backend.on_outcome(
                &choice,
                if fails(choice.endpoint.0) { outcome } else { Success },
                now,
            );
            Some(choice.endpoint.0)
        };
        let home = get("/", 0, &|_| false);
        for (step, name) in (0..200).zip(names.cycle()) {
            get(&format!("/bug/{name}"), step / 20, &|_| true);
        }
        assert_eq!(get("/", 10, &|_| false), home);
        let at_home = (0..100).filter(|_| get("/", 10, &|id| Some(id) == home) == home);
        assert_eq!(at_home.count(), 6);
    }
}

#[test]
fn failures_during_an_ejection_do_not_count_towards_the_next() {
    let mut backend = backend("service = 'web'");
    let fail_once = |backend: &mut Backend<Numbered>, second| {
        let now = Duration::from_secs(second);
        let choice = backend.choose(None, Page::of("/"), &[1, 2], now).unwrap();
        assert_eq!(choice.endpoint.0, 0);
        backend.on_outcome(&choice, Failure, now)
    };
    spread(&mut backend, 0, [Failure, Success, Success]);
    // Retries that have no other instance left still reach it.
    (0..5).for_each(|_| _ = fail_once(&mut backend, 1));
    assert_eq!(spread(&mut backend, 2, [Success; 3])[0], 0);
    assert!(!fail_once(&mut backend, 31), "one failure has ejected it again");
}

/// Instances fail at random for ten minutes. One page always fails, and some requests never end.
#[test]
fn after_any_faults_each_instance_gets_traffic_within_a_bounded_time() {
    for seed in synod_features::seeds(synod_features::by_tier(15, 60)) {
        let (mut backend, mut random) =
            (backend("service = 'web'"), fastrand::Rng::with_seed(seed));
        let (mut faults, mut served) = ([Success; 3], [0; 3]);
        for step in 0..6_460 {
            if step >= 6_000 {
                faults = [Success; 3];
            } else if random.u8(..100) == 0 {
                let (fault, first) = (
                    random.choice([Success, ServerError, Failure, Unreachable]),
                    random.usize(..3),
                );
                faults[first..random.usize(first + 1..=3)].fill(fault.unwrap());
            }
            let now = Duration::from_millis(100 * step);
            let path = random.choice(["/a", "/b", "/c", "/d", "/bug", "/poll"]).unwrap();
            let Ok(choice) = backend.choose(None, Page::of(path), &[], now) else {
                assert!(step <= 6_030 || path == "/bug", "seed {seed}: refused at {now:?}");
                continue;
            };
            let instance = choice.endpoint.0 as usize;
            served[instance] += u32::from(step >= 6_360);
            match (faults[instance], path) {
                (Success, "/poll") => {}
                (Success, "/bug") => _ = backend.on_outcome(&choice, Failure, now),
                (outcome, _) => _ = backend.on_outcome(&choice, outcome, now),
            }
        }
        assert!(served.iter().all(|count| *count >= 15), "seed {seed}: {served:?}");
    }
}

#[test]
fn a_hot_key_spills_over_only_with_a_load_factor() {
    for (factor, highest) in [("", 90), ("hash_load_factor = 1.5", 45)] {
        let mut backend = backend(&format!("service = 'web'\nhash_by = 'path'\n{factor}"));
        let start = |_| {
            backend
                .choose(Some(b"hot"), Page::of("/"), &[], Duration::ZERO)
                .unwrap()
                .endpoint
                .1
                .fetch_add(1, Relaxed)
                + 1
        };
        assert_eq!((0..90).map(start).max(), Some(highest));
    }
}
