//! `coracle node`: one member of a cluster, and its console.

mod arguments;
mod choices;
pub mod console;
pub mod counters;
pub mod environment;
#[cfg(feature = "etcd")]
mod etcd;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "http")]
mod integer;
#[cfg(feature = "http")]
mod late;
#[cfg(feature = "http")]
pub mod live;
mod members;
mod unformed;

pub use arguments::NodeArguments;

use std::io::{self, ErrorKind};
use std::mem::DropGuard;
use std::path::{Path, PathBuf};
#[cfg(feature = "http")]
use std::sync::Arc;
use std::time::Duration;

use coracle::{StateMachine, Timing};
use coracle_disk::DiskError;
#[cfg(feature = "http")]
use coracle_http::internal::Tap;
use coracle_machines::store::{Query, Response};
use coracle_server::address::listen_address;
use coracle_server::internal::address::address_like;
use coracle_server::internal::{Elsewhere, Roster, ServerInternals, StepsInternals, Traffic};
use coracle_server::{End, Failure, Handle, Server, ThreadMachine};
use coracle_store::internal::StoreSettings as _;
use coracle_store::{Store, Watches};
use log::{info, warn};
use num_bigint::BigInt;

use crate::faults::{Control, Orders, SharedFaults, bind_controlled};
use crate::os::sync::mpsc::{
    Receiver, RecvTimeoutError, SyncSender, TryRecvError, channel, sync_channel,
};
use crate::os::{self, Instant, IsTerminal, Steps, UdpSocket, bind, thread};
use crate::settings::config_file::reach;
use crate::settings::machines::with_host_name;
use crate::settings::state_machine::machine;
use crate::settings::{key, memory};
use crate::system::lines::{Line, Lines};
#[cfg(linux)]
use crate::system::notify::Notifier;
use crate::system::{heap, platform, signals, threads};
use crate::text::commands::{self, Encoded, decode, refusal, value};
use crate::text::print::complain;
use console::{Outcome, Request};

type Member = Handle<Store>;

/// Runs a node until its console ends or a signal stops it. Either way, a leader hands over first.
///
/// # Errors
/// If the nodes cannot be resolved, the address stays in use, the node fails, or console I/O fails.
pub fn run(arguments: &NodeArguments, timing: Timing) -> io::Result<()> {
    if arguments.check {
        return arguments.check_start();
    }
    arguments.check_choices(None)?;
    #[cfg(feature = "http")]
    arguments.check_exposure()?;
    if arguments.is_witness() {
        let server = || arguments.apply_to_witness(Server::witness());
        let Some(opened) = open(arguments, timing, server)? else { return Ok(()) };
        #[cfg(feature = "http")]
        let _gateway = opened.serve_http(arguments, None)?;
        let Opened { mut steps, faults, .. } = opened;
        return run_without_console(arguments, &mut steps, faults);
    }
    let (init, capacity) = (arguments.init.clone(), arguments.limits.capacity());
    let memory = memory::available();
    let history_bytes = arguments.limits.history_bytes;
    let store = move |init: &BigInt| {
        machine(init, capacity)
            .with_memory(memory.unwrap_or(0))
            .with_history_bytes(history_bytes)
            .restoring_in_background(4 << 20, heap::keep_trimmed)
    };
    let server = || {
        let initial = init.clone();
        arguments
            .apply(Server::new(store(&init)), move || store(&initial))
            .waiting(Watches::default())
            .describe(commands::describe_bytes)
            // Verifying snapshots by restoring them would triple the memory of a large store.
            .trust_snapshots()
            .compare_snapshots(Duration::from_secs(60))
    };
    if arguments.founds() {
        arguments.data_dir().map_or(Ok(()), crate::setup::make_for_owner)?;
    }
    let Some(mut opened) = open(arguments, timing, server)? else { return Ok(()) };
    if arguments.founds() {
        opened.steps.run()?;
        drop(opened);
        arguments.data_dir().map_or(Ok(()), crate::setup::leave_to_owner)?;
        complain("Founded a cluster. Start this node without --found, and the others with --join.");
        return Ok(());
    }
    #[cfg(feature = "http")]
    let _gateway = opened.serve_http(arguments, Some(opened.steps.handle()))?;
    let Opened { mut steps, faults, roster, .. } = opened;
    memory.iter().try_for_each(|memory| memory::watch(steps.handle(), *memory, capacity.bytes))?;
    #[cfg(feature = "etcd")]
    let _etcd = etcd::start(arguments, &steps, &roster, timing)?;
    #[cfg(feature = "http")]
    let _integer = (arguments.integer_port())
        .map(|port| integer::serve(port, &steps.handle(), &roster, &init))
        .transpose()?;
    if !arguments.has_console() || arguments.faults.controlled {
        let ended = run_without_console(arguments, &mut steps, faults);
        // Fail the pending requests before the HTTP gateways shut down, so that clients get an
        // answer.
        drop(steps);
        return ended;
    }
    let member = steps.handle();
    handle_signals(&member)?;
    let console = if arguments.counted {
        let traffic = steps.traffic().clone();
        spawn_console(member, move |_| count(&traffic))?
    } else {
        spawn_console(member, move |member| serve(member, &roster, &init))?
    };
    if steps.run()? == End::Removed {
        complain(removed(&steps));
        return Ok(());
    }
    match console.try_recv() {
        // The console has ended the node, so its result is the node's.
        Ok(result) => result,
        Err(TryRecvError::Disconnected) => Err(io::Error::other("the console has panicked")),
        // The console may be blocked on input forever.
        Err(TryRecvError::Empty) => Ok(()),
    }
}

/// A node that is ready to run.
struct Opened<M: ThreadMachine> {
    steps: Steps<M>,
    faults: Option<SharedFaults>,
    roster: Roster,
    #[cfg(feature = "http")]
    tap: Tap,
}

#[cfg(feature = "http")]
impl<M: ThreadMachine> Opened<M> {
    /// Serves HTTP beside the node, if requested, until the listener is dropped.
    fn serve_http(
        &self,
        arguments: &NodeArguments,
        member: Option<Member>,
    ) -> io::Result<late::Listener> {
        let Self { steps, roster, tap, .. } = self;
        let node = Arc::new(live::Node::new(roster, member, steps.traffic().clone(), tap.clone()));
        let (http, staleness) = (arguments.http.clone(), steps.staleness().clone());
        late::Listener::start("--http", arguments.is_service(), move || {
            http.start(Some(staleness.clone()), || Arc::<live::Node>::clone(&node))
        })
    }
}

/// Prepares a node. Returns `None` if it is controlled and its address is in use, which it has
/// already reported.
fn open<M: ThreadMachine>(
    arguments: &NodeArguments,
    timing: Timing,
    server: impl Fn() -> Server<M>,
) -> io::Result<Option<Opened<M>>> {
    let mut roster = retry_until_available(arguments, || arguments.checked_roster())?;
    let socket = retry_until_available(arguments, || bind_current(arguments, &mut roster))?;
    let Some(socket) = socket else { return Ok(None) };
    let advertised = arguments.advertised(&roster)?;
    if let Some(name) = advertised.as_ref().filter(|_| arguments.is_service()) {
        retry_until_available(arguments, || address_like(name, roster.listen))?;
    }
    let faults = arguments.faults.of(&roster);
    #[cfg(feature = "http")]
    let tap = Tap::default();
    let configured = || {
        let mut server =
            server().roster(roster.clone()).timing(timing).patience(arguments.patience());
        // A controlling process never loses the node's directory.
        if !arguments.faults.controlled {
            server = server.listen_before_forming();
        }
        #[cfg(feature = "http")]
        if let Some(faults) = &faults {
            server = server.observe(faults.tap.observer());
        }
        #[cfg(feature = "http")]
        if arguments.http.are_given() {
            server = server.observe(tap.observer());
        }
        if let Some(name) = &advertised {
            server = server.advertise(name);
        }
        arguments.secure(server)
    };
    let open =
        |server| while_starting(|| os::open_member(server, socket.try_clone()?, faults.clone()));
    let steps = retry_until_available(arguments, || {
        // Check at every attempt: a cluster that the node has seen may be gone before it joins.
        if let Some(file) = unformed::file_of(arguments) {
            unformed::await_cluster(
                file,
                open(configured().wait_to_be_added())?,
                notify_service_manager,
            )?;
        }
        let explain = |error| choices::explain_silence(error, roster.listen);
        open(configured()).map_err(|error| explain(with_remedy(arguments, error)))
    })?;
    // Readable secrets imply that there are no other users, as in a container.
    let has_secrets = !arguments.is_witness() && !key::allows_readable_secrets();
    if let Some(path) = arguments.data_dir().filter(|path| has_secrets && is_public(path)) {
        warn!(
            "every user can read the store in {0}; to prevent that, run chmod o-rwx {0}",
            path.display()
        );
    }
    if let Some(file) = arguments.file {
        file.tilde_warnings().chain(reach::local_listeners(file)).for_each(|it| warn!("{it}"));
    }
    if let Some(file) = arguments.own_file() {
        members::follow(file, &steps.handle(), Duration::from_micros(timing.heartbeat.0))?;
    }
    Ok(Some(Opened {
        steps,
        faults,
        roster,
        #[cfg(feature = "http")]
        tap,
    }))
}

/// Whether all users can reach and read a directory's files.
fn is_public(directory: &Path) -> bool {
    let allows =
        |path: &Path, bit| path.metadata().is_ok_and(|found| platform::mode(&found) & bit != 0);
    let is_reachable = |full: PathBuf| full.ancestors().all(|folder| allows(folder, 0o001));
    allows(&directory.join("state"), 0o004) && directory.canonicalize().is_ok_and(is_reachable)
}

/// Runs a node without a console: a service, or one that another process controls.
fn run_without_console<M: ThreadMachine>(
    arguments: &NodeArguments,
    steps: &mut Steps<M>,
    faults: Option<SharedFaults>,
) -> io::Result<()> {
    if let Some(faults) = faults.filter(|_| arguments.faults.controlled) {
        return run_controlled(steps, Control::new(faults));
    }
    // A witness has nothing to hand over: a signal may end it at any moment.
    if !arguments.is_witness() {
        handle_signals(&steps.handle())?;
    }
    #[cfg(feature = "http")]
    late::show();
    #[cfg(not(feature = "http"))]
    notify_service_manager("the node runs");
    if steps.run()? == End::Removed {
        complain(removed(steps));
    }
    Ok(())
}

fn handle_signals<M: ThreadMachine>(member: &Handle<M>) -> io::Result<()> {
    let handle = member.clone();
    signals::install(
        move || {
            #[cfg(feature = "http")]
            http::end();
            handle.leave("a signal asks for it");
        },
        || complain("ended by a second signal"),
    )
}

/// Runs a node that follows orders until they end. The controlling process reports its exit.
fn run_controlled<M: ThreadMachine>(
    steps: &mut Steps<M>,
    (orders, mut control): (Orders, Control),
) -> io::Result<()> {
    let reader = steps.handle();
    threads::spawn("console", move || orders.read(|| reader.wake()))?;
    while control.follow(steps)?.is_continue() {
        if let Some(end) = control.turn(steps)? {
            if end == End::Removed {
                info!("{}", removed(steps));
            }
            break;
        }
    }
    Ok(())
}

/// Retries while a service lacks its own name or address, or the members that it should join. After
/// a power cut its machine may be up before the others, and nobody is there to restart it.
fn retry_until_available<T>(
    arguments: &NodeArguments,
    mut attempt: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let (mut has_warned, mut pause) = (false, MIN_PAUSE);
    loop {
        let error = match attempt() {
            Err(error) if arguments.is_service() && is_transient(error.kind()) => error,
            result => return result,
        };
        let (consequence, max_pause) = match error.kind() {
            ErrorKind::TimedOut => ("this node keeps trying", MAX_PAUSE),
            _ => ("this node starts once its address exists", MIN_PAUSE),
        };
        if !std::mem::replace(&mut has_warned, true) {
            warn!("{error}; {consequence}");
            // Report readiness, since there is nothing for the operator to fix.
            notify_service_manager(&error.to_string());
        }
        thread::sleep(pause);
        pause = (2 * pause).min(max_pause);
    }
}

/// Runs `start`, and tells a service manager, if there is one, that it is progressing.
fn while_starting<T>(start: impl FnOnce() -> T) -> T {
    cfg_select! {
        linux => Notifier::new().while_starting(start),
        _ => start(),
    }
}

/// Tells the service manager, if there is one, that the node has started, and its status.
fn notify_service_manager(status: &str) {
    #[cfg(linux)]
    Notifier::new().tell(&format!("READY=1\nSTATUS={status}"));
    #[cfg(not(linux))]
    let _unused = status;
}

/// Whether an address is not there yet, or no member answers yet.
const fn is_transient(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::AddrNotAvailable | ErrorKind::TimedOut)
}

/// Binds the address that the node's name resolves to now: after a boot, DNS may still have the
/// previous one.
fn bind_current(arguments: &NodeArguments, roster: &mut Roster) -> io::Result<Option<UdpSocket>> {
    let error = match socket(arguments, roster) {
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => error,
        bound => return bound,
    };
    let name = arguments.listens_on()?.as_deref().and_then(with_host_name);
    let port = roster.listen.port();
    if let Some(name) = &name
        && listen_address(name)? != roster.listen
    {
        *roster = arguments.checked_roster()?;
    }
    let name = name.map(|name| format!("{name}: ")).unwrap_or_default();
    let remedy = match arguments.file {
        Some(_) => format!("set listen = \":{port}\" under [node]"),
        None => format!("pass it to --advertise, with --listen :{port}"),
    };
    let why = format!("{name}{error} (if a router forwards that address here, {remedy})");
    Err(io::Error::new(error.kind(), why))
}

/// Adds the remedy for a node that lacks a key, or whose file has a new address or data directory.
fn with_remedy(arguments: &NodeArguments, error: io::Error) -> io::Error {
    let error = choices::explain(error, arguments.file.is_some());
    let (Some(file), Some(cause)) = (arguments.own_file(), error.get_ref()) else { return error };
    let remedy = if cause.is::<Elsewhere>() {
        crate::setup::rejoin_advice(file)
    } else if cause.downcast_ref().is_some_and(DiskError::is_read_only) {
        "If `data-dir` has changed, `coracle init --from-config` lets the unit write there"
            .to_owned()
    } else {
        return error;
    };
    io::Error::new(error.kind(), format!("{error}. {remedy}"))
}

/// Binds the node's socket. Returns `None` if a controlled node's address is in use.
fn socket(arguments: &NodeArguments, roster: &Roster) -> io::Result<Option<UdpSocket>> {
    if arguments.faults.controlled {
        bind_controlled(roster.listen)
    } else {
        bind(roster.listen, BIND_LIMIT).map(Some)
    }
}

fn removed<M: ThreadMachine>(steps: &Steps<M>) -> String {
    format!("Node {} is no longer a member of the cluster", steps.node().raft().member().id)
}

/// Runs a console on its own thread. The node leaves when the console ends.
fn spawn_console(
    member: Member,
    console: impl FnOnce(&Member) -> io::Result<()> + Send + 'static,
) -> io::Result<Receiver<io::Result<()>>> {
    let (sender, receiver) = channel();
    threads::spawn("console", move || {
        // The node ends however the console ends.
        let _leave_guard = DropGuard::new(&member, |member| member.leave("its console has ended"));
        // Declared after the guard, so that a panic disconnects the channel before the node stops.
        let sender = sender;
        // The node may have ended first.
        let _sent = sender.send(console(&member));
    })?;
    Ok(receiver)
}

fn count(traffic: &Traffic) -> io::Result<()> {
    counters::serve(traffic, os::stdin().lock(), os::stdout().lock())
}

fn serve(member: &Member, roster: &Roster, init: &BigInt) -> io::Result<()> {
    let is_terminal = os::stdin().is_terminal();
    let ask = |request| {
        let outcome = ask(member, request);
        member.is_running().then_some(outcome)
    };
    // Read ahead, to notice the end of input even while a command waits.
    let (sender, lines) = sync_channel(MAX_LINES_AHEAD);
    let (is_open, closed) = channel::<()>();
    let reader = member.clone();
    threads::spawn("input", move || {
        let grace = read_ahead(&sender, is_terminal);
        drop(sender);
        if closed.recv_timeout(grace) == Err(RecvTimeoutError::Timeout) {
            warn!("the input has ended while a command waits: its outcome is unknown");
            reader.leave("its input has ended");
        }
    })?;
    let next = || lines.recv().unwrap_or(Ok(Line::End));
    let result = console::serve(roster, init, next, os::stdout().lock(), ask);
    drop(is_open);
    match result {
        // The terminal was closed.
        Err(error) if is_terminal && platform::is_hang_up(&error) => Ok(()),
        result => result,
    }
}

/// Reads standard input to its end, and returns how long the queued commands may still wait.
fn read_ahead(lines: &SyncSender<io::Result<Line>>, is_terminal: bool) -> Duration {
    let mut input = Lines::new(os::stdin().lock());
    let (mut last, mut is_empty) = (Instant::now(), true);
    loop {
        let line = input.read();
        if let Ok(Line::End) = line {
            break;
        }
        let has_failed = line.is_err();
        if lines.send(line).is_err() || has_failed {
            return LAST_COMMAND_LIMIT;
        }
        (last, is_empty) = (Instant::now(), false);
    }
    let is_script = !is_terminal && last.elapsed() < SCRIPT_EOF_WINDOW;
    if is_script && is_empty {
        warn!(
            "this node stops, since its standard input is empty: --no-console starts a node that reads \
             no commands"
        );
    }
    if is_script { SCRIPT_COMMAND_LIMIT } else { LAST_COMMAND_LIMIT }
}

fn ask(member: &Member, request: Request) -> Outcome {
    match request {
        Request::Change(Encoded(bytes)) => {
            let Some(command) = decode(&bytes) else {
                return Outcome::Refused("the command is not understood".to_owned());
            };
            match os::wait_for(member.begin_command(&command)) {
                Ok(Response::Refused(why)) => Outcome::Refused(refusal(why)),
                Ok(_) => Outcome::Committed,
                Err(failure) => failed(failure),
            }
        }
        Request::Get => {
            match os::wait_for(member.begin_read(|it| value(&it.query(&Query::Integer)))) {
                Ok(Some(value)) => Outcome::Value(value),
                Ok(None) => Outcome::Unknown("the answer does not match the query".to_owned()),
                Err(failure) => failed(failure),
            }
        }
    }
}

fn failed(failure: Failure) -> Outcome {
    match failure {
        Failure::Refused(why) => Outcome::Refused(why.to_string()),
        Failure::Unknown(why) => Outcome::Unknown(why.to_string()),
    }
}

const BIND_LIMIT: Duration = Duration::from_secs(5);
/// The backoff of a service that waits for its address, or for members to join.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(8);
/// How many lines are read before they are answered.
const MAX_LINES_AHEAD: usize = 256;
/// How long a command may wait after the input has ended, as when the parent has died.
const LAST_COMMAND_LIMIT: Duration = Duration::from_secs(3);
/// The limit for a script, whose input ends right after its last line: the other nodes may not have
/// started yet.
const SCRIPT_COMMAND_LIMIT: Duration = Duration::from_secs(30);
const SCRIPT_EOF_WINDOW: Duration = Duration::from_millis(500);
