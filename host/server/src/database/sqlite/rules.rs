//! Refuses the SQL that could give the members different data, or end their transaction.

use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::trace::{TraceEvent, TraceEventCodes};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result, params_from_iter};

use super::tables::{SEQUENCE, Table, quoted};

/// What the writer and the hooks of its connection share.
#[derive(Clone, Default)]
pub struct Rules(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// `None` while our own SQL runs.
    scope: Option<Scope>,
    verdict: Verdict,
}

/// Which of the program's SQL is running.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// A command, while our triggers depend on the tables.
    Watched,
    /// The schema, or a command that alters or drops a table.
    Unwatched,
}

/// What the program's SQL has tried.
#[derive(Default)]
pub struct Verdict {
    pub forbidden: Option<String>,
    /// It was stopped from altering or dropping a table, and must run again without our triggers.
    pub alters_table: bool,
    /// The authorizer is not told whether that is a temporary one.
    pub creates_trigger: bool,
    pub has_ended_transaction: bool,
    /// One of the statements that it has run has the word `ROLLBACK`.
    pub mentions_rollback: bool,
}

/// A connection that has the hooks.
pub struct Hooked(Connection);

impl Deref for Hooked {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.0
    }
}

impl Drop for Hooked {
    /// Closing a connection inside a transaction would call this hook after rusqlite has freed it.
    fn drop(&mut self) {
        self.0.rollback_hook(None::<fn()>).expect("we own the connection");
    }
}

impl Rules {
    pub fn install(mut db: Connection) -> Result<(Hooked, Self)> {
        let rules = Self::default();
        let [authorizer, commits, rollbacks, traces] = [(); 4].map(|()| rules.clone());
        db.authorizer(Some(move |context: AuthContext<'_>| authorizer.authorize(context)))?;
        // After `RAISE(ROLLBACK)`, each further statement would be committed on its own.
        db.commit_hook(Some(move || commits.state().scope.is_some()))?;
        db.rollback_hook(Some(move || rollbacks.state().verdict.has_ended_transaction = true))?;
        let trace = move |event: TraceEvent<'_>| {
            if matches!(event, TraceEvent::Stmt(_, sql) if mentions(sql, "rollback")) {
                traces.state().verdict.mentions_rollback = true;
            }
        };
        db.trace_v2(TraceEventCodes::SQLITE_TRACE_STMT, Some(trace))?;

        // The authorizer does not see the functions in a column's default, so they are replaced.
        let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_INNOCUOUS;
        for (name, why) in FORBIDDEN_FUNCTIONS {
            let rules = rules.clone();
            db.create_scalar_function(name, -1, flags, move |_| {
                Err::<Value, _>(rules.forbid(name, why))
            })?;
        }
        let calendar = Arc::new(Mutex::new(Connection::open_in_memory()?));
        for name in ["date", "time", "datetime", "julianday", "unixepoch", "strftime", "timediff"] {
            let (rules, calendar) = (rules.clone(), Arc::clone(&calendar));
            let flags = flags | FunctionFlags::SQLITE_DETERMINISTIC;
            db.create_scalar_function(name, -1, flags, move |call| {
                match reads_clock(name, call) {
                    true => Err(rules.forbid(name, CLOCK)),
                    false => delegate(
                        &calendar.lock().unwrap_or_else(PoisonError::into_inner),
                        name,
                        call,
                    ),
                }
            })?;
        }
        Ok((Hooked(db), rules))
    }

    /// Runs the program's SQL.
    pub fn judge<T>(&self, scope: Scope, run: impl FnOnce() -> T) -> (T, Verdict) {
        *self.state() = State { scope: Some(scope), verdict: Verdict::default() };
        let outcome = run();
        (outcome, self.reset())
    }

    /// Allows our own SQL again, also after a panic.
    pub fn reset(&self) -> Verdict {
        std::mem::take(&mut *self.state()).verdict
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn forbid(&self, function: &str, why: &str) -> Error {
        let why = format!("`{function}` {why}");
        self.state().verdict.forbidden = Some(why.clone());
        Error::UserFunctionError(why.into())
    }

    fn authorize(&self, context: AuthContext<'_>) -> Authorization {
        let action = context.action;
        let State { scope: Some(scope), verdict } = &mut *self.state() else {
            return Authorization::Allow;
        };
        if let Some(why) = denial_reason(context) {
            verdict.forbidden = Some(why.to_owned());
            return Authorization::Deny;
        }
        verdict.creates_trigger |= matches!(action, AuthAction::CreateTrigger { .. });
        let alters = matches!(action, AuthAction::AlterTable { .. } | AuthAction::DropTable { .. });
        verdict.alters_table |= alters && *scope == Scope::Watched;
        if verdict.alters_table { Authorization::Deny } else { Authorization::Allow }
    }
}

fn denial_reason(context: AuthContext<'_>) -> Option<&'static str> {
    use AuthAction as A;

    let is_ours = |name: &str| name.to_ascii_lowercase().starts_with("coracle_");
    match context.action {
        A::Transaction { .. } => {
            Some("a command is a transaction already: return an error to undo it")
        }
        A::Attach { .. }
        | A::CreateTempIndex { .. }
        | A::CreateTempTable { .. }
        | A::CreateTempTrigger { .. }
        | A::CreateTempView { .. } => Some(TEMPORARY),
        A::CreateTable { .. } | A::CreateView { .. } if context.database_name == Some("temp") => {
            Some(TEMPORARY)
        }
        A::CreateVtable { .. } => Some("a virtual table cannot be exported: use an ordinary table"),
        A::Analyze { .. } => {
            Some("statistics are not replicated: use `INDEXED BY` to choose an index")
        }
        A::Pragma { pragma_name, .. } if pragma_name.eq_ignore_ascii_case("foreign_keys") => Some(
            "foreign keys are already off in a command that alters or drops a table: remove the pragma",
        ),
        A::Pragma { pragma_name, .. }
            if !PRAGMAS.iter().any(|it| it.eq_ignore_ascii_case(pragma_name)) =>
        {
            Some("a pragma concerns only one member: query it in a view")
        }
        A::Read { table_name: "dbstat", .. } => {
            Some("`dbstat` differs between members: query it in a view")
        }
        A::Savepoint { savepoint_name: name, .. }
        | A::DropTempTrigger { trigger_name: name, .. }
        | A::CreateTable { table_name: name }
        | A::CreateIndex { table_name: name, .. }
        | A::CreateTrigger { table_name: name, .. }
        | A::CreateView { view_name: name }
        | A::AlterTable { table_name: name, .. }
        | A::DropTable { table_name: name }
        | A::Read { table_name: name, .. }
        | A::Insert { table_name: name }
        | A::Update { table_name: name, .. }
        | A::Delete { table_name: name }
            if is_ours(name) =>
        {
            Some("names that begin with `coracle_` are reserved: choose another")
        }
        A::Insert { table_name: SEQUENCE }
        | A::Update { table_name: SEQUENCE, column_name: "seq" } => {
            Some("a counter cannot be set: insert a row with that id, and delete it")
        }
        _ => None,
    }
}

/// Returns what is wrong with a layout that the program has changed.
pub fn flaw_in_layout(db: &Connection, tables: &[Table]) -> Result<Option<String>> {
    if db.prepare("SELECT 1 FROM sqlite_temp_schema WHERE name NOT GLOB 'coracle_*'")?.exists([])? {
        return Ok(Some(TEMPORARY.to_owned()));
    }
    // No trigger has watched the rows that came with the change.
    let rowids = tables.iter().filter_map(|it| Some((it.name.as_str(), it.rowid?)));
    for (table, column) in rowids.chain([(SEQUENCE, "seq")]) {
        let query = format!("SELECT 1 FROM {} WHERE {column} > {MAX_ROWID}", quoted(table));
        if db.prepare(&query)?.exists([])? {
            return Ok(Some(HIGH_ROWID.to_owned()));
        }
    }
    let is_deferred = |table: &&Table| {
        let words: Vec<_> =
            table.sql.split(|it: char| !it.is_alphanumeric()).filter(|it| !it.is_empty()).collect();
        words
            .array_windows()
            .any(|[a, b]| a.eq_ignore_ascii_case("initially") && b.eq_ignore_ascii_case("deferred"))
    };
    Ok(tables.iter().find(is_deferred).map(|Table { name, .. }| {
        format!(
            "a deferred foreign key would fail a whole batch: remove `INITIALLY DEFERRED` from `{name}`"
        )
    }))
}

pub fn mentions(sql: &str, word: &str) -> bool {
    sql.as_bytes().windows(word.len()).any(|it| it.eq_ignore_ascii_case(word.as_bytes()))
}

/// Whether a call of a date function depends on the clock or on the time zone.
fn reads_clock(name: &str, call: &Context<'_>) -> bool {
    let first = usize::from(name == "strftime");
    let is = |place: usize, words: &[&str]| {
        let (ValueRef::Text(text) | ValueRef::Blob(text)) = call.get_raw(place) else {
            return false;
        };
        let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
        words.iter().any(|word| text.eq_ignore_ascii_case(word.as_bytes()))
    };
    let times = if name == "timediff" { 2 } else { first + 1 };
    call.len() <= first
        || (first..call.len()).any(|place| match place < times {
            true => is(place, &["now", "subsec", "subsecond"]),
            false => is(place, &["localtime", "utc"]),
        })
}

/// Calls SQLite's own function, on a connection that still has it.
fn delegate(calendar: &Connection, name: &str, call: &Context<'_>) -> Result<Value> {
    let query = format!("SELECT {name}({})", vec!["?"; call.len()].join(", "));
    let arguments = (0..call.len()).map(|place| call.get_raw(place));
    calendar.prepare_cached(&query)?.query_row(params_from_iter(arguments), |row| row.get(0))
}

/// After `i64::MAX`, SQLite draws random rowids, or reports a full disk. The gap is for the counters
/// of `AUTOINCREMENT`, which also count rows that are ignored.
pub const MAX_ROWID: i64 = i64::MAX - (1 << 32);
pub const HIGH_ROWID: &str =
    "a rowid must be below 2^63 - 2^32: use a lower one, or a table `WITHOUT ROWID`";
const CLOCK: &str = "reads the clock or the time zone, which differ between members: put the time \
    into the command";
const TEMPORARY: &str = "temporary and attached data is not replicated: use an ordinary table";
const RANDOM: &str = "differs between members: draw the number first, and put it into the command";
const LOCAL: &str = "differs between members: query it in a view";
const FORBIDDEN_FUNCTIONS: [(&str, &str); 8] = [
    ("random", RANDOM),
    ("randomblob", RANDOM),
    ("current_date", CLOCK),
    ("current_time", CLOCK),
    ("current_timestamp", CLOCK),
    ("total_changes", LOCAL),
    ("sqlite_version", LOCAL),
    ("sqlite_source_id", LOCAL),
];
/// These only read the layout or the rows. `ALTER TABLE` runs the first.
const PRAGMAS: [&str; 7] = [
    "quick_check",
    "foreign_key_check",
    "foreign_key_list",
    "index_info",
    "index_list",
    "table_info",
    "table_xinfo",
];
