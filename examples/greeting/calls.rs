//! Callers, who know the name of the service and no address.

use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use greeting_proto::greeter_client::GreeterClient;
use greeting_proto::{Greeting, Name};
use http_body_util::BodyExt;
use synod::client::Remote;
use synod::registry::Registry;
use synod::rpc::{Channel, ChannelOptions};
use tonic::codegen::{Service, http};

use crate::Outcome;

fn options() -> ChannelOptions {
    ChannelOptions {
        timeout: Some(Duration::from_secs(5)),
        idempotent: vec!["/greeting.Greeter/Greet".into(), "/greeting".into()],
        ..ChannelOptions::default()
    }
}

pub async fn each_kind(registry: &Registry<Remote>, name: &str) -> Outcome {
    let channel = Channel::open(registry, "greeting", options()).await?;
    let outcome = greet(channel.clone(), name).await;
    channel.close().await;
    outcome
}

async fn greet(mut channel: Channel, name: &str) -> Outcome {
    let query: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
    let get = http::Request::get(format!("/greeting?name={query}")).body(Default::default())?;
    let page = channel.call(get).await?.collect().await?.to_bytes();
    println!("{}", String::from_utf8_lossy(&page));

    let mut greeter = GreeterClient::new(channel);
    let one = Name { name: name.into() };
    let both = || stream::iter([one.clone(), Name { name: "friends".into() }]);
    let mut replies = vec![greeter.greet(one.clone()).await?.into_inner()];
    replies.append(&mut greeter.greet_thrice(one.clone()).await?.into_inner().try_collect().await?);
    replies.push(greeter.greet_all(both()).await?.into_inner());
    replies.append(&mut greeter.greet_each(both()).await?.into_inner().try_collect().await?);
    replies.iter().for_each(|Greeting { text, instance }| println!("{text} ({instance})"));
    Ok(())
}

/// Every other call is of a method that is not named as idempotent.
pub async fn load(registry: &Registry<Remote>, rate: NonZeroU16, stop: impl Future) -> Outcome {
    let channel = Channel::open(registry, "greeting", options()).await?;
    let mut clock = tokio::time::interval(Duration::from_secs(1) / u32::from(rate.get()));
    let ticks = stream::poll_fn(|context| clock.poll_tick(context).map(Some)).take_until(stop);
    let calls = ticks.enumerate().map(async |(number, _)| {
        let (mut greeter, one) = (GreeterClient::new(channel.clone()), Name::default());
        match number % 2 {
            0 => ("Greet", greeter.greet(one).await),
            _ => ("GreetAll", greeter.greet_all(stream::iter([one])).await),
        }
    });
    let mut calls = Box::pin(calls.buffer_unordered(32));
    let (began, mut count, mut failed, mut seen) = (Instant::now(), 0, 0, BTreeSet::new());
    while let Some((method, answer)) = calls.next().await {
        count += 1;
        match answer.map(|answer| answer.into_inner().instance) {
            Ok(instance) if seen.insert(instance.clone()) => println!("answered by {instance}"),
            Ok(_) => {}
            Err(status) => {
                failed += 1;
                println!("{method} failed: {}", status.message());
            }
        }
    }
    let rate = f64::from(count) / began.elapsed().as_secs_f64();
    println!("{count} calls, {rate:.0} per second, {failed} failed");
    drop(calls);
    channel.close().await;
    Ok(())
}
