//! Remote calls as pairs of messages. A call ends with the first response that is delivered, or with a timeout.

use crate::{Raft, Snapshot, Types, Vote, position, traced_entries};
use lockstep::{Outgoing, trace};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError};
use openraft::network::{RPCOption, RaftNetworkFactory, v2::RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use serde_json::Value;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::{UnboundedSender as Caller, unbounded_channel};

#[derive(Clone)]
pub enum Message {
    Vote(VoteRequest<Types>, Caller<VoteResponse<Types>>),
    Append(AppendEntriesRequest<Types>, Caller<AppendEntriesResponse<Types>>),
    Snapshot(Vote, Snapshot, Caller<SnapshotResponse<Types>>),
    /// A function that hands the response to the caller.
    Response(Arc<dyn Fn() + Send + Sync>),
}

#[derive(Clone, Default)]
pub struct Network {
    pub outbox: Arc<Mutex<Vec<Outgoing<Message>>>>,
    pub saw_newer_log: Arc<Mutex<bool>>,
}

pub struct Link {
    pub network: Network,
    pub to: u64,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, to: u64, _: &()) -> Link {
        Link { network: self.clone(), to }
    }
}

type Reply<T> = Result<T, RPCError<Types>>;

impl Link {
    fn send(&self, traced: Value, message: Message) {
        self.network.outbox.lock().unwrap().push(Outgoing { to: self.to, traced, message });
    }

    async fn call<T>(&self, traced: Value, option: RPCOption, message: impl FnOnce(Caller<T>) -> Message) -> Reply<T> {
        let (caller, mut responses) = unbounded_channel();
        self.send(traced, message(caller));
        let response = tokio::time::timeout(option.hard_ttl(), responses.recv()).await;
        response.map(Option::unwrap).map_err(|error| NetworkError::new(&error).into())
    }

    fn respond<T: Send + 'static>(&self, traced: Value, caller: Caller<T>, response: T) {
        let response = Mutex::new(Some(response));
        let deliver = move || _ = response.lock().unwrap().take().map(|response| caller.send(response));
        self.send(traced, Message::Response(Arc::new(deliver)));
    }

    /// Handle a message from the other end. An acknowledgement is traced with the term and index of its request.
    pub async fn receive(self, raft: Raft, message: Message) {
        match message {
            Message::Response(deliver) => deliver(),
            Message::Vote(request, caller) => {
                let response = raft.vote(request).await.unwrap();
                self.respond(trace::vote_response(term(response.vote), response.vote_granted), caller, response);
            }
            Message::Append(request, caller) => {
                let (last, _) = position(request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id));
                let response = raft.append_entries(request.clone()).await.unwrap();
                let vote = if let AppendEntriesResponse::HigherVote(vote) = response { vote } else { request.vote };
                self.respond(trace::append_response(term(vote), response.is_success(), last), caller, response);
            }
            Message::Snapshot(vote, snapshot, caller) => {
                let (last, _) = position(snapshot.meta.last_log_id);
                let response = raft.install_full_snapshot(vote, snapshot).await.unwrap();
                let traced = trace::append_response(term(response.vote), response.vote == vote, last);
                self.respond(traced, caller, response);
            }
        }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = ();

    async fn vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> Reply<VoteResponse<Types>> {
        let traced = trace::request_vote(term(request.vote), position(request.last_log_id));
        let response = self.call(traced, option, |caller| Message::Vote(request.clone(), caller)).await?;
        *self.network.saw_newer_log.lock().unwrap() |= response.last_log_id > request.last_log_id;
        Ok(response)
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Reply<AppendEntriesResponse<Types>> {
        let (prev, (commit, _)) = (position(request.prev_log_id), position(request.leader_commit));
        let traced = trace::append(term(request.vote), prev, traced_entries(&request.entries), commit);
        self.call(traced, option, |caller| Message::Append(request, caller)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed>,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let traced = trace::snapshot(term(vote), position(snapshot.meta.last_log_id));
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = self.call(traced, option, |caller| Message::Snapshot(vote, snapshot, caller)) => Ok(response?),
        }
    }
}

fn term(vote: Vote) -> u64 {
    vote.leader_id.term
}
