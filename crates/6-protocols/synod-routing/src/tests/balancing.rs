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
        let Ok(choice) = backend.choose(None, &[], now) else { continue };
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
fn ejections_grow_longer_and_leave_most_instances() {
    let mut backend = backend("service = 'web'");
    let at_first = [0, 29, 30, 89, 90]
        .map(|second| spread(&mut backend, second, [ServerError, Success, Success])[0]);
    assert_eq!(at_first, [5, 0, 5, 0, 5]);
    assert!(matches!(spread(&mut backend, 91, [Success, ServerError, Success]), [0, 400..=600, _]));
}

#[test]
fn the_breaker_ignores_a_burst_then_opens_probes_and_recovers_gradually() {
    let mut backend = backend("service = 'web'");
    let sent = [0, 1, 2, 3, 4]
        .map(|second| spread(&mut backend, second, [Failure; 3]).iter().sum::<u32>());
    assert_eq!(sent, [1_000, 1, 0, 1, 0]);
    let now = Duration::from_secs(5);
    for concurrent in [1, 2, 4, 8] {
        let open: Vec<_> =
            (0..concurrent).map(|_| backend.choose(None, &[], now).unwrap()).collect();
        assert_eq!(backend.choose(None, &[], now).err(), Some(Unavailable::CircuitOpen));
        assert!(open.iter().all(|choice| !backend.on_outcome(choice, Success, now)));
    }
    assert!((0..1_000).all(|_| backend.choose(None, &[], now).is_ok()));
}

#[test]
fn a_hot_key_spills_over_only_with_a_load_factor() {
    for (factor, highest) in [("", 90), ("hash_load_factor = 1.5", 45)] {
        let mut backend = backend(&format!("service = 'web'\nhash_by = 'path'\n{factor}"));
        let start = |_| {
            backend
                .choose(Some(b"hot"), &[], Duration::ZERO)
                .unwrap()
                .endpoint
                .1
                .fetch_add(1, Relaxed)
                + 1
        };
        assert_eq!((0..90).map(start).max(), Some(highest));
    }
}
