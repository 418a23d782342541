//! Counters.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_client::Embedded;
use synod_client::counter::Counter;
use synod_node::Identity;

use super::refused::Refused;
use super::{Asked, Door, say};

/// Those that were added to lately, each on behalf of somebody: what many clients add at a time is written
/// together, and each new one costs a lease.
#[derive(Clone, Default)]
pub(in crate::faces) struct Counters(Arc<Mutex<Known>>);

type Known = HashMap<(Identity, String), Counter<Embedded>>;

impl Counters {
    /// `kv` acts on behalf of `who`.
    pub(in crate::faces) fn of(
        &self,
        who: &Identity,
        kv: &Embedded,
        name: &str,
    ) -> Counter<Embedded> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= MOST_KNOWN {
            known.clear();
        }
        let which = (who.clone(), name.to_owned());
        known.entry(which).or_insert_with(|| Counter::new(kv, name.to_owned())).clone()
    }
}

/// What to do with one.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    add: Option<i64>,
    at_least: Option<i64>,
    at_most: Option<i64>,
    /// The request's own name: it counts once.
    once: Option<String>,
    replace: Option<i64>,
    with: Option<i64>,
}

#[derive(Deserialize)]
struct Nothing {}

pub(super) async fn value(State(door): State<Door>, request: Request) -> Response {
    let value = async {
        let asked: Asked<Nothing> = door.read(request).await?;
        Ok(json!({ "value": counter(&asked).value().await? }))
    };
    say(value.await)
}

pub(super) async fn change(State(door): State<Door>, request: Request) -> Response {
    let changed = async {
        let asked: Asked<Change> = door.read(request).await?;
        make(&door.objects.counters.of(&asked.who, &asked.kv, asked.name()), asked.body).await
    };
    say(changed.await)
}

async fn make(counter: &Counter<Embedded>, change: Change) -> Result<Value, Refused> {
    let Change { add, at_least, at_most, once, replace, with } = change;
    let changed = match (add, replace, with) {
        (Some(delta), None, None) => match once {
            Some(request) if at_least.is_none() && at_most.is_none() => {
                Some(counter.add_once(&request, delta).await?)
            }
            Some(_) => return Err(wrong("`once` cannot be combined with `at_least` or `at_most`")),
            None => {
                let bounds = at_least.unwrap_or(i64::MIN)..=at_most.unwrap_or(i64::MAX);
                counter.add_within(delta, bounds).await?
            }
        },
        (None, Some(expected), Some(number)) => {
            counter.replace(expected, number).await?.then_some(number)
        }
        _ => return Err(wrong("specify either `add`, or both `replace` and `with`")),
    };
    match changed {
        Some(value) => Ok(json!({ "value": value })),
        None => Err(Refused::conflict(format!(
            "counter not changed: its current value is {}",
            counter.value().await?
        ))),
    }
}

fn counter<B>(asked: &Asked<B>) -> Counter<Embedded> {
    Counter::new(&asked.kv, asked.name().to_owned())
}

const MOST_KNOWN: usize = 1_024;

fn wrong(what: &str) -> Refused {
    Refused::new(StatusCode::BAD_REQUEST, what)
}
