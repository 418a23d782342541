//! An instance: HTTP and gRPC on one port, registered while it lives, drained before it ends.

use std::time::Duration;

use axum::extract::RawQuery;
use axum::routing::get;
use futures_util::FutureExt;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use greeting_proto::greeter_server::{Greeter, GreeterServer};
use greeting_proto::{Greeting, Name};
use synod::client::Remote;
use synod::registry::{Instance, Registry};
use tonic::service::Routes;
use tonic::transport::server::{Server, TcpIncoming};
use tonic::{Request, Response, Status, Streaming};

use crate::Outcome;

const TIMEOUT: Duration = Duration::from_secs(5);

pub async fn serve(
    registry: &Registry<Remote>,
    address: &str,
    tags: &[&str],
    stop: impl Future,
) -> Outcome {
    let socket = TcpIncoming::bind(address.parse()?)?.with_nodelay(Some(true));
    let mut instance = Instance::new("greeting", &socket.local_addr()?.to_string())?;
    instance.tags = tags.iter().map(|tag| tag.to_string()).collect();
    let announcement = registry.announce(&instance, 10).await?;
    println!("{} is listening on {}", instance.id, instance.address());

    // The order is everything: first nobody sends calls any more, then the port closes.
    let (is_drained, was_drained) = tokio::sync::oneshot::channel::<()>();
    let drained = async {
        stop.await;
        if let Err(error) = announcement.leave(Duration::from_secs(30)).await {
            eprintln!("draining failed, shutting down anyway: {error}");
        }
        drop(is_drained);
    };
    let served_by = [("x-instance", instance.id.clone())];
    let http = get(|query| async { (served_by, over_http(query)) });
    let grpc =
        Routes::new(GreeterServer::new(GreeterService { id: instance.id })).into_axum_router();
    let routes = Routes::from(grpc.route("/greeting", http));
    let server = Server::builder().accept_http1(true).timeout(TIMEOUT);
    let serving = Box::pin(server.serve_with_incoming_shutdown(routes, socket, drained));
    let overdue = was_drained.then(|_| tokio::time::sleep(TIMEOUT));
    tokio::select! {
        served = serving => Ok(served?),
        () = overdue => Err("timed out waiting for open streams to finish".into()),
    }
}

fn over_http(RawQuery(query): RawQuery) -> String {
    let query = query.unwrap_or_default();
    let name = form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == "name");
    hello(&name.unwrap_or_default().1)
}

fn hello(name: &str) -> String {
    format!("Hello, {}!", if name.is_empty() { "World" } else { name })
}

#[derive(Clone)]
struct GreeterService {
    id: String,
}

impl GreeterService {
    fn greeting(&self, name: &str) -> Greeting {
        Greeting { text: hello(name), instance: self.id.clone() }
    }
}

type Answer<T> = Result<Response<T>, Status>;
type Greetings = BoxStream<'static, Result<Greeting, Status>>;

#[tonic::async_trait]
impl Greeter for GreeterService {
    type GreetThriceStream = Greetings;
    type GreetEachStream = Greetings;

    async fn greet(&self, one: Request<Name>) -> Answer<Greeting> {
        Ok(self.greeting(&one.get_ref().name).into())
    }

    async fn greet_thrice(&self, one: Request<Name>) -> Answer<Greetings> {
        Ok(stream::repeat(Ok(self.greeting(&one.get_ref().name))).take(3).boxed().into())
    }

    async fn greet_all(&self, all: Request<Streaming<Name>>) -> Answer<Greeting> {
        let names: Vec<String> = all.into_inner().map_ok(|one| one.name).try_collect().await?;
        Ok(self.greeting(&names.join(" and ")).into())
    }

    async fn greet_each(&self, all: Request<Streaming<Name>>) -> Answer<Greetings> {
        let polite = self.clone();
        Ok(all.into_inner().map_ok(move |one| polite.greeting(&one.name)).boxed().into())
    }
}
