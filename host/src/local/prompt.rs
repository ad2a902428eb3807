//! The prompt of a local cluster: reads lines from a terminal or a pipe, and answers them.

mod editor;
mod expectation;
mod read;
mod request;
mod verdict;

use std::io;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle::{EntryId, NodeId};
use coracle_machines::store::Response;
use coracle_server::internal::SessionInternals;
use coracle_server::{Failure, Session};

#[cfg(feature = "http")]
use crate::local::cluster::Action;
use crate::local::cluster::{Children, Cluster, Tally};
use crate::os::{self, IsTerminal};
use crate::settings::key;
use crate::system::lines::Line;
use crate::text::commands::{printable, refusal};
use crate::text::print::{complain, print};

use editor::Source;
use request::{FORMS, Form, Request, without_comment};
use verdict::Verdict;

/// A cluster's prompt, shared by the terminal and browsers.
pub struct Prompt {
    interpreter: Arc<Interpreter>,
    children: Children,
    tally: Option<Tally>,
}

/// Executes lines from any source. The clients have their own lock, so that a fault need not wait
/// for a command that finds no majority.
struct Interpreter {
    cluster: Mutex<Cluster>,
    clients: Mutex<Option<Clients>>,
}

/// The prompt's sessions.
struct Clients {
    /// The [generation](Cluster::generation) that they were opened in.
    generation: u64,
    writer: Session,
    /// A separate session, so that a command with an unknown outcome can still be retried.
    reader: Session,
    /// The last command, as typed and as parsed.
    last: Option<(String, Request)>,
}

impl Prompt {
    /// Creates a prompt for this cluster.
    pub fn new(cluster: Cluster) -> Self {
        let children = cluster.children().clone();
        let tally = cluster.tally();
        let interpreter =
            Arc::new(Interpreter { cluster: Mutex::new(cluster), clients: Mutex::default() });
        #[cfg(feature = "http")]
        {
            // The cluster owns this closure, so a strong reference would form a cycle.
            let weak = Arc::downgrade(&interpreter);
            let answer = move |line: &str| {
                let gone = || "refused: the cluster is shutting down; nothing happened".to_owned();
                let interpreter = weak.upgrade().ok_or_else(gone)?;
                interpreter.answer_browser(line)
            };
            lock(&interpreter.cluster).set_prompt(answer);
        }
        Self { interpreter, children, tally }
    }

    /// Announces the leader, then answers lines in order until `quit` or the end of input.
    ///
    /// Answers go to standard output, and refusals and errors to standard error. The exit status is
    /// 0 at a terminal, and otherwise the script's verdict.
    ///
    /// # Errors
    /// If reading or writing fails.
    pub fn serve(self, leader: NodeId) -> io::Result<ExitCode> {
        let mut verdict = Verdict::default();
        let result = self.serve_terminal(leader, &mut verdict);
        #[cfg(feature = "http")]
        crate::node::http::end();
        // Do not wait for a browser's command that may still be running.
        self.children.end_all();
        self.children.forget_key();
        self.tally.as_ref().inspect(|tally| tally.print());
        match result {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => verdict.on_output_closed(),
            Err(error) => return Err(error),
        }
        Ok(if os::stdin().is_terminal() { ExitCode::SUCCESS } else { verdict.conclude() })
    }

    fn serve_terminal(&self, leader: NodeId, verdict: &mut Verdict) -> io::Result<()> {
        // Announce this only now, because browsers' lines are refused until the prompt exists.
        print(&format_args!("ready: node {leader} leads; help lists the commands"))?;
        let mut source = Source::open(&lock(&self.interpreter.cluster).ids())?;
        loop {
            let (request, line) = match source.next()? {
                Line::Text(line) => (Request::parse(&line).map_err(|why| why.to_string()), line),
                Line::Unreadable(why) => (Err(why.to_string()), String::new()),
                Line::End => return Ok(()),
            };
            verdict.on_line();
            match request {
                Ok(Request::Quit) => return Ok(()),
                Ok(Request::Nothing) => {}
                Ok(request) => {
                    match self.interpreter.answer(request.clone(), without_comment(&line)) {
                        Ok(answer) => print(&answer)?,
                        Err(why) => {
                            complain(why);
                            verdict.on_failed(&request);
                        }
                    }
                    source.set_node_ids(&lock(&self.interpreter.cluster).ids());
                }
                Err(why) => {
                    complain(format_args!("error: {why}; nothing happened"));
                    verdict.on_invalid();
                }
            }
        }
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Interpreter {
    /// Answers a line from a browser. Commands that stop the cluster or delete its data are
    /// reserved for the terminal.
    #[cfg(feature = "http")]
    fn answer_browser(&self, line: &str) -> Result<String, String> {
        let reserved = |verb: &str| {
            Err(format!("refused: {verb} is only allowed at the terminal; nothing happened"))
        };
        let is_allowed: fn(&Form) -> bool = |form| !TERMINAL_ONLY.contains(&form.verb);
        match Request::parse(line) {
            Ok(Request::Quit | Request::Act(Action::Remove(_) | Action::Recover(_))) => {
                reserved(line.split_whitespace().next().unwrap_or_default())
            }
            Ok(Request::Help(forms)) => match forms[..] {
                [form] if !is_allowed(form) => reserved(form.verb),
                _ => Ok(help(&forms, is_allowed, &[SYNTAX])),
            },
            Ok(request) => self.answer(request, without_comment(line)),
            Err(why) => Err(format!("error: {why}; nothing happened")),
        }
    }

    fn answer(&self, request: Request, line: &str) -> Result<String, String> {
        let needs_running_clocks = match &request {
            Request::Act(action) => !action.is_fault(),
            Request::Now(_) | Request::On { .. } => false,
            _ => true,
        };
        self.run(request, line).map_err(|why| {
            // A client cannot tell stopped clocks from a fault.
            if needs_running_clocks && lock(&self.cluster).is_frozen() {
                format!("{why}; the pace is frozen, so no datagram arrives")
            } else {
                why
            }
        })
    }

    fn run(&self, request: Request, line: &str) -> Result<String, String> {
        match request {
            Request::Change(ref command) | Request::Sum(.., ref command) => {
                self.with_clients(|clients| {
                    let result = clients.writer.change(&command.0);
                    clients.last = Some((line.to_owned(), request.clone()));
                    clients.committed(result.map_err(failed)?)
                })
            }
            Request::Retry => self.with_clients(|clients| {
                let result = clients.writer.retry();
                clients.committed(result.map_err(failed)?)
            }),
            Request::Read(read) => self.with_clients(|clients| read.run(&mut clients.reader)),
            Request::ReadOn(node, read) => {
                let (id, mut session) = lock(&self.cluster).session_with(node)?;
                read.run_on(id, &mut session)
            }
            Request::Expect(expectation) => {
                self.with_clients(|clients| expectation.check(&mut clients.reader))
            }
            Request::On { node, text, command } => {
                let (id, EntryId { term, index }) = lock(&self.cluster).propose(node, command.0)?;
                let text = printable(text.as_bytes());
                Ok(format!("appended by node {id}: {text} (term {term}, index {index})"))
            }
            Request::Act(action) => lock(&self.cluster).act(action),
            Request::Now(action) => lock(&self.cluster).act_at_once(action),
            Request::Status => Ok(lock(&self.cluster).table()),
            Request::Help(forms) => Ok(help(&forms, |_| true, &[SYNTAX, TERMINAL_KEYS])),
            Request::Quit | Request::Nothing => Ok(String::new()),
        }
    }

    /// Runs `ask` with sessions for the current nodes, without holding the cluster's lock.
    fn with_clients(
        &self,
        ask: impl FnOnce(&mut Clients) -> Result<String, String>,
    ) -> Result<String, String> {
        let mut slot = lock(&self.clients);
        let cluster = lock(&self.cluster);
        let (generation, servers) = (cluster.generation(), cluster.servers());
        let clients = match slot.take_if(|clients| clients.generation == generation) {
            Some(clients) => clients,
            None => {
                let writer = match &*slot {
                    Some(previous) => previous.writer.with_servers(&servers),
                    None => key::session(&servers),
                };
                let writer = writer.map_err(no_socket)?;
                let reader = key::session(&servers).map_err(no_socket)?;
                let last = slot.take().and_then(|previous| previous.last);
                Clients { generation, writer, reader, last }
            }
        };
        let clients = slot.insert(clients);
        cluster.pace_client(&mut clients.writer);
        cluster.pace_client(&mut clients.reader);
        drop(cluster);
        ask(clients)
    }
}

#[allow(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn failed(failure: Failure) -> String {
    failure.to_string()
}

#[allow(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn no_socket(error: io::Error) -> String {
    format!("error: {error}; nothing happened")
}

impl Clients {
    /// Describes the result of the last command.
    fn committed(&self, (entry, response): (EntryId, Response)) -> Result<String, String> {
        let EntryId { term, index } = entry;
        let (line, request) = match &self.last {
            Some((line, request)) => (line.as_str(), Some(request)),
            None => ("the last command", None),
        };
        let note = match (response, request) {
            (Response::Refused(why), _) => {
                return Err(Failure::refused(refusal(why)).to_string());
            }
            (Response::Sum(sum), Some(Request::Sum(left, right, _))) => {
                return Ok(format!("{left} + {right} = {sum} (term {term}, index {index})"));
            }
            (Response::Deleted(false), _) => "; the key was not set",
            _ => "",
        };
        Ok(format!("committed: {} (term {term}, index {index}){note}", printable(line.as_bytes())))
    }
}

/// Explains these commands. The list of all commands ends with `notes`.
fn help(forms: &[&Form], is_shown: fn(&Form) -> bool, notes: &[&str]) -> String {
    let lines =
        forms.iter().filter(|form| is_shown(form)).map(|Form { verb, operands, description }| {
            let form = format!("{verb} {operands}");
            format!("{form:<20}  {description}")
        });
    let notes = notes.iter().filter(|_| forms.len() == FORMS.len()).map(ToString::to_string);
    lines.chain(notes).collect::<Vec<_>>().join("\n")
}

/// The commands that stop the cluster or delete its data.
#[cfg(feature = "http")]
const TERMINAL_ONLY: [&str; 3] = ["quit", "remove", "recover"];
const SYNTAX: &str = "\
ID is a node's id, as in status, or the word leader; P is a probability such as 30% or 0.3.
A # starts a comment at the start of a line, or if it stands alone.";
const TERMINAL_KEYS: &str = "\
Tab completes, the arrow keys recall earlier lines, Ctrl-R searches them. Ctrl-C clears the line; on
an empty line it quits, as Ctrl-D does.";
