//! The interface of `os.rs`, on the machine that the simulation is running at the moment.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use gossip_core::consensus::{Garbage, Persist, Recovered};
use gossip_core::coordination::Command;
use gossip_storage::backend::Backend;
use gossip_storage::{DataDir, Sizes};
use gossip_tls::tcp::{Pending, TcpStream};
use raft::eraftpb::Message;
use tonic::Status;

use super::exit::Exit;

/// The simulation sets this before it starts a node.
pub static MACHINE: OnceLock<&dyn Machine> = OnceLock::new();

/// The services of a simulated machine.
pub trait Machine: Sync {
    fn process_id(&self) -> u64;
    fn file_limit(&self) -> usize;
    fn file_system(&self) -> Arc<dyn Backend>;
    fn stored_bytes(&self) -> u64;
    /// Takes as long as a sync of the disk.
    fn sync(&self) -> BoxFuture<'static, ()>;
    /// Takes as long as a background thread waits for a processor.
    fn schedule_thread(&self, has_low_priority: bool) -> BoxFuture<'static, ()>;
    fn listen(&self, address: SocketAddr) -> Pending<'static, Box<dyn Listener>>;
    fn shutdown_requested(&self) -> BoxFuture<'static, ()>;
    fn record_request(&self, command: &Command);
    fn record_error(&self, op_id: &str, error: &Status);
    fn record_message(&self, message: &Message);
    fn record_recovery(&self, recovered: &Recovered);
    fn record_sync(&self, writes: &[Persist]);
}

/// A listening socket.
pub trait Listener: Send + Sync {
    fn accept(&self) -> Pending<'_, (TcpStream, SocketAddr)>;
}

pub(crate) type TcpListener = Box<dyn Listener>;

pub(crate) const READS_METRICS: bool = true;

fn machine() -> &'static dyn Machine {
    *MACHINE.get().expect("the simulation has installed its machines")
}

pub(crate) fn process_id() -> u64 {
    machine().process_id()
}

pub(crate) fn folder(path: &Path) -> DataDir {
    DataDir { backend: machine().file_system(), path: path.into(), sizes: Sizes::default() }
}

pub(crate) fn folder_bytes(_: &Path) -> u64 {
    machine().stored_bytes()
}

pub(crate) fn register(_: std::net::TcpListener) -> io::Result<TcpListener> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A simulated machine has one user.
pub(crate) fn is_from_own_user_or_root(_: &TcpStream) -> impl Future<Output = bool> {
    std::future::ready(true)
}

pub(crate) fn raise_file_limit() -> usize {
    machine().file_limit()
}

pub(crate) fn record_request(command: &Command) {
    machine().record_request(command);
}

pub(crate) fn record_error(op_id: &str, error: &Status) {
    machine().record_error(op_id, error);
}

pub(crate) fn record_message(message: &Message) {
    machine().record_message(message);
}

pub(crate) fn record_recovery(recovered: &Recovered) {
    machine().record_recovery(recovered);
}

pub(crate) fn record_sync(writes: &[Persist]) {
    machine().record_sync(writes);
}

pub(crate) fn discard(_: Garbage) {}

pub(crate) struct Port(SocketAddr);

impl Port {
    pub(crate) fn bind(address: SocketAddr) -> Result<Port, Exit> {
        Ok(Port(address))
    }

    pub(crate) async fn listen(self) -> Result<(TcpListener, SocketAddr), Exit> {
        let listener = machine().listen(self.0).await.map_err(|error| Exit::Config(error.to_string()))?;
        Ok((listener, self.0))
    }
}

pub(crate) struct Signals;

impl Signals {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Signals)
    }

    pub(crate) async fn shutdown_requested(&mut self) {
        machine().shutdown_requested().await;
    }
}

/// Each thread is a task of the machine's runtime.
pub(crate) mod thread {
    use std::cell::Cell;
    use std::io;

    use tokio::runtime::Handle;
    pub(crate) use tokio::sync::mpsc::{
        UnboundedReceiver as Receiver, UnboundedSender as Sender, unbounded_channel as channel,
    };
    pub(crate) use tokio::task::JoinHandle;
    pub(crate) use tokio::time::sleep;

    tokio::task_local! {
        static HAS_LOW_PRIORITY: Cell<bool>;
    }

    pub(crate) fn spawn(_: &str, work: impl Future<Output = ()> + Send + 'static) -> io::Result<JoinHandle<()>> {
        Ok(tokio::spawn(HAS_LOW_PRIORITY.scope(Cell::new(false), work)))
    }

    pub(crate) fn spawn_blocking<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        tokio::spawn(async move {
            super::machine().schedule_thread(false).await;
            work.await
        })
    }

    /// Nothing may block, so the task runs until its process ends.
    pub(crate) fn join(_: JoinHandle<()>) {}

    pub(crate) fn spawn_runtime(_: &str) -> io::Result<Handle> {
        Ok(Handle::current())
    }

    pub(crate) fn lower_priority() {
        let _ = HAS_LOW_PRIORITY.try_with(|is_low| is_low.set(true));
    }

    pub(crate) async fn receive<T>(receiver: &mut Receiver<T>) -> Option<T> {
        let message = receiver.recv().await;
        if HAS_LOW_PRIORITY.try_with(Cell::get) == Ok(true) {
            super::machine().schedule_thread(true).await;
        }
        message
    }

    pub(crate) async fn write_to_disk<T>(write: impl FnOnce() -> T) -> T {
        super::machine().sync().await;
        write()
    }
}
