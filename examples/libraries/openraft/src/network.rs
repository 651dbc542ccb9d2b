//! Remote calls as pairs of messages. A call ends with its first response, a timeout or a lost connection.

use crate::process::{Effect, Effects};
use crate::{Raft, Snapshot, Types, Vote, members, position, traced_entries};
use kit::{Body, Id};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, v2::RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};
use std::fmt::{self, Debug, Formatter};
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::{UnboundedSender as Caller, unbounded_channel};
use tokio::sync::{oneshot, watch};

#[derive(Clone)]
pub enum Message {
    Vote(VoteRequest<Types>, Caller<VoteResponse<Types>>),
    PreVote(VoteRequest<Types>, Caller<VoteResponse<Types>>),
    Transfer(TransferLeaderRequest<Types>, Caller<TransferLeaderResponse<Types>>),
    Append(AppendEntriesRequest<Types>, Caller<AppendEntriesResponse<Types>>),
    Snapshot(Vote, Snapshot, Caller<SnapshotResponse<Types>>),
    /// A function that hands the response to the caller.
    Response(Arc<dyn Fn() + Send + Sync>),
}

/// A message with its description. A response does not have all fields of the description itself.
#[derive(Clone)]
pub struct Packet {
    pub from: Id,
    pub to: Id,
    pub term: u64,
    pub body: Body,
    pub message: Message,
}

impl Debug for Packet {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        out.debug_struct("Packet").field("term", &self.term).field("body", &self.body).finish_non_exhaustive()
    }
}

#[derive(Clone, Default)]
pub struct Network {
    id: Id,
    effects: Effects,
    /// For each waiting call, its peer and a handle that fails the call when it is dropped.
    calls: Arc<Mutex<Vec<(Id, oneshot::Sender<()>)>>>,
    pub saw_newer_log: Arc<Mutex<bool>>,
    /// A transfer may wait for entries. A step cannot both store them and campaign, so it also waits for the next timer.
    pub holds_transfers: watch::Sender<bool>,
}

impl Network {
    pub fn new(id: Id, effects: Effects) -> Self {
        Self { id, effects, ..Self::default() }
    }

    pub fn disconnect(&self, peer: Id) {
        self.calls.lock().unwrap().retain(|(to, _)| *to != peer);
    }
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
    fn send(&self, vote: Vote, body: Body, message: Message) {
        let packet = Packet { from: self.network.id, to: self.to, term: vote.leader_id.term, body, message };
        self.network.effects.push(Effect::Send(packet));
    }

    async fn call<T>(
        &self,
        vote: Vote,
        body: Body,
        option: RPCOption,
        message: impl FnOnce(Caller<T>) -> Message,
    ) -> Reply<T> {
        let (caller, mut responses) = unbounded_channel();
        self.send(vote, body, message(caller.clone())); // the channel must stay open if the message is dropped
        let (connection, disconnected) = oneshot::channel();
        self.network.calls.lock().unwrap().push((self.to, connection));
        tokio::select! {
            biased;
            Err(error) = disconnected => Err(Unreachable::new(&error).into()),
            response = tokio::time::timeout(option.hard_ttl(), responses.recv()) => {
                response.map(Option::unwrap).map_err(|error| NetworkError::new(&error).into())
            }
        }
    }

    fn respond<T: Send + 'static>(&self, vote: Vote, body: Body, caller: Caller<T>, response: T) {
        let response = Mutex::new(Some(response));
        let deliver = move || _ = response.lock().unwrap().take().map(|response| caller.send(response));
        self.send(vote, body, Message::Response(Arc::new(deliver)));
    }

    /// Handle a message from the other end. An acknowledgement is traced with the term and index of its request.
    pub async fn receive(self, raft: Raft, message: Message) {
        match message {
            Message::Response(deliver) => deliver(),
            Message::Vote(request, caller) => {
                let response = raft.vote(request).await.unwrap();
                self.respond(response.vote, Body::request_vote_response(response.vote_granted), caller, response);
            }
            Message::PreVote(request, caller) => {
                let response = raft.pre_vote(request.clone()).await.unwrap();
                let granted = response.vote_granted;
                let vote = if granted { request.vote } else { response.vote };
                self.respond(vote, Body::PreVoteResponse { granted, commit: 0, commit_term: 0 }, caller, response);
            }
            Message::Transfer(request, caller) => {
                let mut handler = std::pin::pin!(raft.handle_transfer_leader(request));
                let mut is_held = self.network.holds_transfers.subscribe();
                let response = loop {
                    let may_run = !*is_held.borrow_and_update();
                    tokio::select! {
                        biased;
                        _ = is_held.changed() => {}
                        response = &mut handler, if may_run => break response.unwrap(),
                    }
                };
                self.respond(Vote::new(0, self.to), Body::other("TransferLeaderResponse"), caller, response);
            }
            Message::Append(request, caller) => {
                let (last, _) = position(request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id));
                let response = raft.append_entries(request.clone()).await.unwrap();
                let vote = if let AppendEntriesResponse::HigherVote(vote) = response { vote } else { request.vote };
                let body = Body::AppendEntriesResponse { success: response.is_success(), index: last };
                self.respond(vote, body, caller, response);
            }
            Message::Snapshot(vote, snapshot, caller) => {
                let (last, _) = position(snapshot.meta.last_log_id);
                let response = raft.install_full_snapshot(vote, snapshot).await.unwrap();
                let body = Body::AppendEntriesResponse { success: response.vote == vote, index: last };
                self.respond(response.vote, body, caller, response);
            }
        }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Vec<kit::Entry>;

    async fn vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> Reply<VoteResponse<Types>> {
        let (last_index, last_term) = position(request.last_log_id);
        let body = Body::request_vote(last_index, last_term);
        let response = self.call(request.vote, body, option, |caller| Message::Vote(request.clone(), caller)).await?;
        *self.network.saw_newer_log.lock().unwrap() |= response.last_log_id > request.last_log_id;
        Ok(response)
    }

    async fn pre_vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> Reply<VoteResponse<Types>> {
        let (last_index, last_term) = position(request.last_log_id);
        let body = Body::PreVote { last_index, last_term, commit: 0, commit_term: 0 };
        self.call(request.vote, body, option, |caller| Message::PreVote(request, caller)).await
    }

    /// The other voters get this request too, so that they end their leases.
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Reply<TransferLeaderResponse<Types>> {
        let body = if *request.to_node_id() == self.to { Body::TimeoutNow } else { Body::other("TransferLeader") };
        self.call(*request.from_leader(), body, option, |caller| Message::Transfer(request, caller)).await
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Reply<AppendEntriesResponse<Types>> {
        let (prev_index, prev_term) = position(request.prev_log_id);
        let (commit, _) = position(request.leader_commit);
        let body = Body::AppendEntries { prev_index, prev_term, entries: traced_entries(&request.entries), commit };
        self.call(request.vote, body, option, |caller| Message::Append(request, caller)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed>,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let (index, index_term) = position(snapshot.meta.last_log_id);
        let configuration = Some(members(snapshot.meta.last_membership.membership()));
        let body = Body::InstallSnapshot { index, index_term, configuration };
        let call = self.call(vote, body, option, |caller| Message::Snapshot(vote, snapshot, caller));
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = call => Ok(response?),
        }
    }
}
