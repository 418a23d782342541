//! Runs the node's relay, and serves the administration and monitoring of feeds.

mod api;
mod console;
mod monitoring;

use std::io;

use synod_base::Revision;
use synod_client::mirror::{self, Mirror};
use synod_feeds::Relay;
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_state::kv::{Event, KeyRange, KeyValue};
use synod_tables::FEED_PREFIX;

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let relay = Relay::new(context.tables.clone(), context.extensions().get()?);
    context.extensions().insert(relay.clone());
    console::section().register(context);
    monitoring::register(context, &relay);
    let store = context.tables.store().clone();
    let service = Service::new(api::routes(context, relay.clone()));
    Ok(service.with_internal_loop(context, "feeds", async move {
        let supervise = async {
            let has_feeds = |HasFeeds(has): &HasFeeds| has.then_some(());
            Mirror::start(&store, KeyRange::prefix(FEED_PREFIX)).wait_for(has_feeds).await;
            relay.clone().supervise_feeds().await;
        };
        tokio::join!(relay.run(), supervise, monitoring::add_alert_rules(&relay, &store));
    }))
}

#[derive(Default)]
struct HasFeeds(bool);

impl mirror::Records for HasFeeds {
    fn load(_: Revision, keys: Vec<KeyValue>) -> Self {
        HasFeeds(!keys.is_empty())
    }

    fn apply(&mut self, _: Event) {
        self.0 = true;
    }
}

/// Read permission on this key allows a user to see all feeds.
const ACCESS_KEY: &str = "synod/feeds";
