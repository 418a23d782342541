//! The mesh's names and rules, and a model of root rotation with holders that are cut off.

use fastrand::Rng;
use hyper::HeaderMap;

use crate::headers;
use crate::mesh::names;
use crate::mesh::roots::{Root, Roots};
use crate::mesh::rules::Rules;

/// In the model, a certificate is the number of the root that it is for.
struct Holder {
    issuer: u64,
    chain: Vec<u64>,
    trusted: Vec<u64>,
    expires_at: u64,
    renew_at: u64,
    revocations: u32,
}

impl Holder {
    fn issue(roots: &mut Roots, now: u64, ttl: u64, revocations: u32) -> Holder {
        Holder {
            expires_at: roots.reserve(now, ttl),
            issuer: roots.signing().unwrap().number,
            chain: roots.chain(now).map(|text| text.parse().unwrap()).collect(),
            trusted: roots.trusted(now).map(|root| root.number).collect(),
            renew_at: now + roots.renew_after_seconds(now, ttl),
            revocations,
        }
    }

    fn accepts(&self, other: &Holder) -> bool {
        let previous = |root: &u64| other.chain.contains(root).then(|| root - 1);
        std::iter::successors(Some(other.issuer), previous).any(|root| self.trusted.contains(&root))
    }
}

#[test]
fn unexpired_identities_accept_each_other_through_any_rotations_and_old_roots_retire() {
    let mut refusals = 0;
    for seed in synod_features::seeds(200) {
        let (mut random, mut roots) = (Rng::with_seed(seed), Roots::default());
        // No holder ever hears from the authority again.
        let mut holders: Vec<Holder> = Vec::new();
        let (mut now, mut revocations, mut rotated_at) = (1, 0, 0);
        for step in 0..200 {
            now += random.u64(0..2 + seed % 20);
            holders.retain(|holder| now <= holder.expires_at);
            if step == 0 || random.u8(..8) == 0 {
                let number = roots.signing().map_or(1, |root| root.number + 1);
                let (cross_certificate, revoke) = (number.to_string(), random.u8(..10) == 0);
                let next = Root { number, created_at: now, cross_certificate, ..Root::default() };
                match roots.rotate(next, revoke) {
                    Ok(()) => rotated_at = now,
                    Err(_) => refusals += 1,
                }
                revocations += u32::from(revoke);
                continue;
            }
            let new = Holder::issue(&mut roots, now, random.u64(5..=96), revocations);
            for old in &holders {
                let expected = old.revocations == revocations;
                assert_eq!([new.accepts(old), old.accepts(&new)], [expected; 2], "seed {seed}");
            }
            assert!(new.chain.len() <= 6 && now < new.renew_at, "seed {seed}");
            let is_rotating = new.trusted != [new.issuer] || !new.chain.is_empty();
            assert!(!is_rotating || new.renew_at <= rotated_at + 101, "seed {seed}");
            holders.push(new);
        }
    }
    assert!(refusals > 0);
}

#[test]
fn the_most_specific_rule_decides_and_a_denial_wins_a_tie() {
    let mut rules = Rules::default();
    assert!(!rules.allow("web", "api"));
    for (caller, callee, allows, expected) in [
        ("api", "web", true, false),
        ("*", "*", true, true),
        ("web", "*", false, false),
        ("*", "api", true, false),
        ("web", "*", true, true),
        ("*", "api", false, false),
        ("web", "api", true, true),
    ] {
        rules.insert(caller, callee, allows);
        assert_eq!(rules.allow("web", "api"), expected, "{rules:?}");
    }
}

#[test]
fn only_a_rule_that_names_both_services_admits_a_deleted_team() {
    let mut rules = Rules::default();
    rules.insert("shop--*", "*", false);
    for (caller, callee) in [("*", "*"), ("*", "api"), ("shop--web", "*")] {
        rules.insert(caller, callee, true);
        assert!(!rules.allow("shop--web", "api"), "{rules:?}");
    }
    assert!(["shop", "shop-web", "shops--web"].iter().all(|caller| rules.allow(caller, "api")));
    rules.insert("shop--web", "api", true);
    assert!(rules.allow("shop--web", "api"));
}

#[test]
fn an_id_names_one_service_of_one_trust_domain() {
    let service = |rest: &str| names::service_of("a", &format!("spiffe://{rest}"));
    assert_eq!(service("a/service/web.v2").as_deref(), Some("web.v2"));
    assert_eq!(service("ab/service/web"), None);
    for name in ["", "*", "..", "Web", "web/x", "web?x", "web."] {
        assert_eq!(service(&format!("a/service/{name}")), None, "{name}");
    }
}

#[test]
fn no_spelling_of_the_caller_passes_as_a_header_or_a_trailer() {
    for remove in [headers::remove_hop_by_hop, headers::sanitize_trailers] {
        let names = ["Synod-Caller", "synod_caller", "synod.caller", "synod-callers"];
        let mut fields: HeaderMap =
            names.iter().map(|name| (name.parse().unwrap(), 1.into())).collect();
        remove(&mut fields);
        assert_eq!(Vec::from_iter(fields.keys()), ["synod-callers"]);
    }
}
