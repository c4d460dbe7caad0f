//! All clients of a test.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tributary_traffic::corner_cases::{Groups, Tally};

use super::client::{Client, Seen};
use super::wire::Ports;

pub(crate) struct Clients {
    clients: Vec<Client>,
}

/// The clients while they send.
pub(crate) struct Load {
    stop: watch::Sender<bool>,
    tasks: JoinSet<Client>,
}

impl Clients {
    pub(crate) fn new(count: usize, seed: u64, groups: &Groups) -> Self {
        let now_ns = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos());
        let began_ns = u64::try_from(now_ns).unwrap_or(u64::MAX);
        Clients {
            clients: (1..=count as u64)
                .map(|n| Client::new(seed.wrapping_add(n), groups.clone(), began_ns))
                .collect(),
        }
    }

    pub(crate) fn load(self, ports: Ports) -> Load {
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        for mut client in self.clients {
            let stopped = stopped.clone();
            tasks.spawn(async move {
                client.load(ports, stopped).await;
                client
            });
        }
        Load { stop, tasks }
    }

    /// Retries each waiting request once.
    pub(crate) async fn retry(&mut self, ports: Ports) -> anyhow::Result<()> {
        self.each(move |mut client| async move {
            client.retry(ports).await;
            client
        })
        .await
    }

    /// Retries the waiting requests until none is left.
    pub(crate) async fn drain(&mut self, ports: Ports, limit: Duration) -> anyhow::Result<()> {
        let until = Instant::now() + limit;
        self.each(move |mut client| async move {
            client.drain(ports, until).await;
            client
        })
        .await
    }

    pub(crate) fn waiting(&self) -> usize {
        self.clients.iter().map(Client::waiting).sum()
    }

    pub(crate) fn acked(&self) -> Tally {
        let mut sum = Tally::default();
        for client in &self.clients {
            sum.merge(&client.acked);
        }
        sum
    }

    pub(crate) fn seen(&self) -> Seen {
        let mut seen = Seen::default();
        for client in &self.clients {
            seen.add(&client.seen);
        }
        seen
    }

    /// Takes the responses that no fault explains, so that each is reported once.
    pub(crate) fn take_wrong(&mut self) -> Vec<String> {
        self.clients.iter_mut().flat_map(|client| std::mem::take(&mut client.wrong)).collect()
    }

    async fn each<F>(&mut self, work: impl Fn(Client) -> F) -> anyhow::Result<()>
    where
        F: Future<Output = Client> + Send + 'static,
    {
        let mut tasks = JoinSet::new();
        for client in self.clients.drain(..) {
            tasks.spawn(work(client));
        }
        self.clients = gather(tasks).await?;
        Ok(())
    }
}

impl Load {
    /// Stops the clients. Each finishes its current attempt.
    pub(crate) async fn stop(self) -> anyhow::Result<Clients> {
        // This fails if all clients have already ended with an error.
        let _ = self.stop.send(true);
        Ok(Clients { clients: gather(self.tasks).await? })
    }
}

async fn gather(mut tasks: JoinSet<Client>) -> anyhow::Result<Vec<Client>> {
    let mut clients = Vec::new();
    while let Some(client) = tasks.join_next().await {
        clients.push(client.context("a client failed")?);
    }
    Ok(clients)
}
