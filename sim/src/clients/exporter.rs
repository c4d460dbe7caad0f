//! Sends one request to an edge, from its first attempt to its last.

use std::cell::Cell;
use std::time::Duration;

use madsim::rand::{Rng, thread_rng};
use tokio::time::{Instant, sleep, timeout};
use tributary_edge::TraceResponse;
use tributary_receivers::IngestError;
use tributary_time::{Millis, Timestamp};

use super::{ClientBehavior, Clients, MARGIN};
use crate::cluster::{GRACE, RunningEdge};
use crate::invariants::{self, Violation};
use crate::oracle::{AckedAt, Attempt, SentRequest};

pub(crate) struct Exporter {
    number: usize,
    /// The number of the request in the oracle.
    request: usize,
    sent: SentRequest,
    pub(super) edge: usize,
    behavior: ClientBehavior,
    first: Cell<Option<FirstAttempt>>,
    /// True once the request was repeated so late that the edge may have forgotten it.
    is_forgettable: Cell<bool>,
}

/// The first attempt that reached an edge.
#[derive(Clone, Copy)]
struct FirstAttempt {
    at: Instant,
    /// The simulated time at which the process of that edge started.
    life_began: Timestamp,
}

impl Exporter {
    pub(super) fn new(
        clients: &Clients,
        number: usize,
        sent: SentRequest,
        edge: usize,
        behavior: ClientBehavior,
    ) -> Self {
        let region = clients.edges[edge].region;
        let request = clients.oracle.borrow_mut().note(&sent, region, clients.shards);
        Exporter {
            number,
            request,
            sent,
            edge,
            behavior,
            first: Default::default(),
            is_forgettable: Default::default(),
        }
    }

    pub(crate) fn number(&self) -> usize {
        self.number
    }

    pub(crate) fn is_acked(&self, clients: &Clients) -> bool {
        clients.oracle.borrow().first_response(self.request).is_some()
    }

    /// Whether the request was acknowledged so recently that the edge must recognise a retry.
    pub(super) fn is_remembered(&self, clients: &Clients) -> bool {
        self.is_acked(clients) && !self.is_forgettable.get() && !self.is_too_old(clients)
    }

    /// Sends the request again with the same bytes, checks the edge's response, and returns it.
    pub(crate) async fn send_again(
        &self,
        clients: &Clients,
        life: &RunningEdge,
    ) -> Result<Result<TraceResponse, IngestError>, Violation> {
        let patience = ClientBehavior::default().patience(0);
        let response = self.send(clients, life, patience).await?;
        Ok(response.unwrap_or(Err(IngestError::Journal("no answer in time".into()))))
    }

    /// Sends the request, and repeats it as this client's [`ClientBehavior`] says.
    pub(super) async fn run(&self, clients: &Clients) -> Result<(), Violation> {
        if !self.until_acked(clients).await? {
            return Ok(());
        }
        for _ in 0..self.behavior.again {
            clients
                .sleep_unless_calm(Duration::from_millis(thread_rng().gen_range(1..20_000)))
                .await;
            if self.is_too_old(clients) {
                break;
            }
            if let Some(life) = clients.life(self.edge) {
                self.round(clients, &life, 0).await?;
            }
        }
        if self.behavior.forgets {
            self.send_beyond_memory(clients).await?;
        }
        Ok(())
    }

    /// Retries the request, and returns whether it was acknowledged in the end.
    async fn until_acked(&self, clients: &Clients) -> Result<bool, Violation> {
        for round in 0.. {
            if let Some(life) = clients.life(self.edge) {
                let at = Instant::now();
                let life_began = life.began;
                if self.first.get().is_none() {
                    self.first.set(Some(FirstAttempt { at, life_began }));
                }
                if self.round(clients, &life, round).await? {
                    return Ok(true);
                }
                if self.behavior.gives_up {
                    return Ok(false);
                }
            }
            sleep(self.behavior.backoff(round)).await;
            if self.is_too_old(clients) {
                return Ok(false);
            }
        }
        Ok(false)
    }

    /// Sends the request on one connection or on two. Returns whether it was acknowledged.
    async fn round(
        &self,
        clients: &Clients,
        life: &RunningEdge,
        round: u32,
    ) -> Result<bool, Violation> {
        let first = self.send(clients, life, self.behavior.patience(round));
        if !self.behavior.is_double {
            return Ok(matches!(first.await?, Some(Ok(_))));
        }
        let second = async {
            let behind = Duration::from_millis(thread_rng().gen_range(0..8));
            if !behind.is_zero() {
                sleep(behind).await;
            }
            self.send(clients, life, self.behavior.patience(round)).await
        };
        let (first, second) = tokio::join!(first, second);
        Ok([first?, second?].iter().any(|response| matches!(response, Some(Ok(_)))))
    }

    /// Sends the request again when the edge may have forgotten it. Then it may count twice.
    async fn send_beyond_memory(&self, clients: &Clients) -> Result<(), Violation> {
        if self.sent.possible_responses().len() > 1 {
            // Borderline spans count by the clock of each attempt, which the oracle cannot predict.
            return Ok(());
        }
        let forgotten_at = Instant::now() + clients.memory + MARGIN;
        clients.sleep_unless_calm(clients.memory + MARGIN).await;
        let Some(life) = clients.life(self.edge) else { return Ok(()) };
        if Instant::now() < forgotten_at {
            return Ok(());
        }
        self.is_forgettable.set(true);
        clients.oracle.borrow_mut().sends_beyond_memory(self.request);
        self.send(clients, &life, self.behavior.patience(0)).await?;
        Ok(())
    }

    /// Makes one attempt to send the request. Returns `None` if the client gave up waiting for the
    /// response.
    async fn send(
        &self,
        clients: &Clients,
        life: &RunningEdge,
        patience: Duration,
    ) -> Result<Option<Result<TraceResponse, IngestError>>, Violation> {
        let sending =
            clients.oracle.borrow_mut().sends(self.request, clients.is_damaged(self.edge));
        let is_repeat = self.is_acked(clients);
        let responding = clients.proxy.send(self.number, &self.sent, life, is_repeat);
        let response = timeout(patience, responding).await.ok();
        let region = clients.edges[self.edge].region;
        clients.trace.event(format_args!("request {} to {region}: {response:?}", self.number));
        match &response {
            Some(Ok(response)) => self.acked(clients, life, sending, *response)?,
            Some(Err(IngestError::Overload { .. } | IngestError::Queue(_))) => {
                clients.oracle.borrow_mut().turned_away(sending);
            }
            Some(Err(IngestError::Journal(_))) => {
                clients.oracle.borrow_mut().refused(sending, life.producer);
            }
            // The client cannot know whether the edge wrote the request.
            Some(Err(IngestError::Stopping)) | None => {}
            Some(Err(refusal)) => invariants::refused_retryably(self.number, refusal)?,
        }
        Ok(response)
    }

    fn acked(
        &self,
        clients: &Clients,
        life: &RunningEdge,
        sending: Attempt,
        response: TraceResponse,
    ) -> Result<(), Violation> {
        let first = clients.oracle.borrow().first_response(self.request);
        let possible = self.sent.possible_responses();
        // The edge treats a request as new if its record in the journal was lost.
        let known =
            if self.is_forgettable.get() || clients.is_damaged(self.edge) { None } else { first };
        invariants::same_answer_again(self.number, &possible, known, response)?;
        let edge = &clients.edges[self.edge];
        let began = self.first.get().map_or(life.began, |first| first.life_began);
        let at = AckedAt {
            producer: life.producer,
            furthest: edge.clock.furthest_since(began),
            grace: Millis::from_duration(GRACE),
            known: &clients.observed.known(life.producer),
        };
        clients.oracle.borrow_mut().acked(sending, response, &at);
        Ok(())
    }

    /// Whether the request was first sent so long ago that the edge may soon forget it.
    fn is_too_old(&self, clients: &Clients) -> bool {
        let first = self.first.get();
        first.is_some_and(|first| first.at.elapsed() + MARGIN >= clients.memory)
    }
}
