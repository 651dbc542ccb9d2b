//! A running node: its configuration, and a tokio runtime whose clock advances only on request.

use crate::network::{Network, Packet};
use crate::store::{Data, Store};
use crate::{Raft, SeededRuntime, TICK_MS, Types};
use kit::{Setup, has_option};
use openraft::async_runtime::WatchReceiver;
use openraft::{Config, RaftMetrics};
use std::sync::{Arc, Mutex};
use std::{mem::take, time::Duration};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::time::Instant;

/// What the library's tasks have done. They cannot borrow the kit's host, so it learns of this after each input.
pub enum Effect {
    Send(Packet),
    /// A write for which the library has waited.
    Save(Data),
    /// A write whose callback is still to come.
    Append(Data),
    Acknowledge(String),
    Answer(String, usize),
    Refuse(String),
}

#[derive(Clone, Default)]
pub struct Effects(Arc<Mutex<Vec<Effect>>>);

impl Effects {
    pub fn push(&self, effect: Effect) {
        self.0.lock().unwrap().push(effect);
    }

    /// Tokio wakes tasks in random order, so the effects between two blocking writes are sorted.
    pub fn take(&self) -> Vec<Effect> {
        let mut effects = take(&mut *self.0.lock().unwrap());
        for between in effects.split_mut(|effect| matches!(effect, Effect::Save(_))) {
            between.sort_by_cached_key(|effect| match effect {
                Effect::Send(packet) => (packet.to, format!("{packet:?}")),
                Effect::Acknowledge(name) | Effect::Answer(name, _) | Effect::Refuse(name) => (0, name.clone()),
                Effect::Save(_) | Effect::Append(_) => Default::default(),
            });
        }
        effects
    }
}

/// The part of a server that a crash ends.
pub struct Process {
    pub raft: Raft,
    pub network: Network,
    pub store: Store,
    pub effects: Effects,
    pub skips_timeout: bool,
    runtime: Runtime,
    idle: Arc<Notify>,
    last_tick: Instant,
}

impl Process {
    pub fn start(setup: &Setup, disk: Data) -> Self {
        let config = Config {
            enable_tick: setup.ticks,
            enable_pre_vote: Some(setup.pre_vote),
            max_payload_entries: setup.batch.map_or(setup.option("max_payload_entries") as u64, |limit| limit as u64),
            enable_leader_restore: has_option("--no-leader-restore").then_some(false),
            ..Config::default()
        };
        let idle = Arc::new(Notify::new());
        let parked = idle.clone();
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).on_thread_park(move || parked.notify_waiters());
        let runtime = runtime.build().unwrap();
        let seed = setup.seed ^ setup.id << 32 ^ disk.term() << 40;
        let effects = Effects::default();
        let store = Store::open(disk, effects.clone());
        store.memory().has_lost_snapshot = setup.option("keeps_snapshots") == 0;
        store.memory().saves_committed = setup.option("saves_committed") == 1;
        let network = Network::new(setup.id, effects.clone());
        let raft =
            Raft::new(setup.id, config.validate().unwrap().into(), network.clone(), store.clone(), store.clone());
        let raft = runtime.block_on(SeededRuntime::scope(seed, raft)).unwrap();
        let last_tick = runtime.block_on(async { Instant::now() });
        Self { raft, network, store, effects, skips_timeout: false, runtime, idle, last_tick }
    }

    pub fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        self.runtime.spawn(SeededRuntime::scope(0, task));
    }

    /// Begin a client's request, and report it as refused if it ends with an error.
    pub fn request<T, E>(&self, name: &str, call: impl Future<Output = Result<T, E>> + Send + 'static) {
        let (name, effects) = (name.to_string(), self.effects.clone());
        self.spawn(async move {
            if call.await.is_err() {
                effects.push(Effect::Refuse(name));
            }
        });
    }

    /// Run until all tasks wait. Panics if the library has stopped.
    pub fn settle(&self) {
        self.runtime.block_on(self.idle.notified());
        while take(&mut self.store.memory().has_ended_appends) {
            // The library sleeps briefly to batch these results. An election that is due meanwhile needs a step of its own.
            self.raft.runtime_config().elect(false);
            self.advance(1);
            self.runtime.block_on(self.idle.notified());
            self.raft.runtime_config().elect(true);
        }
        assert!(!kit::has_panicked(), "a task has ended");
        self.metrics().running_state.expect("the library has stopped");
    }

    pub fn advance(&self, milliseconds: u64) {
        self.runtime.block_on(async { tokio::time::sleep(Duration::from_millis(milliseconds)).await });
    }

    /// Let the rest of a tick pass, of which `settle` may have used a part.
    pub fn tick(&mut self) {
        self.last_tick += Duration::from_millis(TICK_MS);
        self.runtime.block_on(async { tokio::time::sleep_until(self.last_tick).await });
    }

    pub fn metrics(&self) -> RaftMetrics<Types> {
        self.raft.metrics().borrow_watched().clone()
    }
}
