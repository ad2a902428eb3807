//! Reads the layout of the program's tables.

use rusqlite::{Connection, Result};

pub struct Table {
    pub name: String,
    /// The statement that creates it.
    pub sql: String,
    /// The quoted names of all that a row stores, beginning with its rowid if it has one.
    pub columns: Vec<String>,
    /// The name by which a query gets its rowid.
    pub rowid: Option<&'static str>,
}

/// All tables but SQLite's and ours, in the order of their creation.
pub fn all(db: &Connection) -> Result<Vec<Table>> {
    let mut tables = db.prepare(
        "SELECT name, sql, (SELECT wr FROM pragma_table_list(s.name) WHERE schema = 'main')
         FROM sqlite_schema AS s
         WHERE type = 'table' AND name NOT GLOB 'sqlite_*' AND name != 'coracle_bookmarks'
         ORDER BY rowid",
    )?;
    let mut columns = db.prepare("SELECT name, hidden FROM pragma_table_xinfo(?1, 'main')")?;
    let tables = tables.query_map([], |row| {
        let (name, sql, is_without_rowid): (String, String, bool) = row.try_into()?;
        let found = columns.query_map([&name], |row| <(String, u8)>::try_from(row))?;
        let found = found.collect::<Result<Vec<_>>>()?;
        let is_free = |alias: &&str| !found.iter().any(|(it, _)| it.eq_ignore_ascii_case(alias));
        let rowid = ["rowid", "_rowid_", "oid"].into_iter().find(is_free);
        let rowid = rowid.filter(|_| !is_without_rowid);
        // The others are generated.
        let stored = found.iter().filter(|(_, hidden)| *hidden == 0).map(|(it, _)| it.as_str());
        let columns = rowid.into_iter().chain(stored).map(quoted).collect();
        Ok(Table { name, sql, columns, rowid })
    })?;
    tables.collect()
}

/// Creates [`SEQUENCE`]. SQLite would do so on demand and never drop it, so only some members would
/// have it.
pub fn create_sequence(db: &Connection) -> Result<()> {
    if db.table_exists(None, SEQUENCE)? {
        return Ok(());
    }
    db.execute_batch(
        "SAVEPOINT coracle_sequence;
         CREATE TABLE coracle_sequence (key INTEGER PRIMARY KEY AUTOINCREMENT);
         DROP TABLE coracle_sequence;
         RELEASE coracle_sequence",
    )
}

/// The first column of each row of a query.
pub fn texts(db: &Connection, query: &str) -> Result<Vec<String>> {
    db.prepare(query)?.query_map([], |row| row.get(0))?.collect()
}

pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The table with the counters of `AUTOINCREMENT`.
pub const SEQUENCE: &str = "sqlite_sequence";
