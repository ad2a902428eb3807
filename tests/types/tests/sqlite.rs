//! The guide's example of state in SQLite.

use std::error::Error;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use coracle_server::{Server, Service, ServiceHandle};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Notes(imbl::Vector<String>);

impl Service for Notes {
    const NAME: &str = "notes";
    type Command = String;
    type Response = ();

    fn apply(&mut self, note: String) {
        self.0.push_back(note);
    }
}

/// Empties the file. Call it at each start.
fn open(path: &Path) -> rusqlite::Result<Connection> {
    let file = Connection::open(path)?;
    file.execute_batch("DROP TABLE IF EXISTS notes; CREATE TABLE notes (text TEXT)")?;
    Ok(file)
}

/// Adds the rows that the file lacks. Call it before each query.
fn refresh(file: &mut Connection, node: &ServiceHandle<Notes>) -> Result<(), Box<dyn Error>> {
    let Notes(notes) = node.read(Notes::clone).wait()?;
    let rows = file.transaction()?;
    let known: i64 = rows.query_row("SELECT count(*) FROM notes", [], |row| row.get(0))?;
    for note in notes.iter().skip(known.try_into()?) {
        rows.execute("INSERT INTO notes VALUES (?1)", [note])?;
    }
    Ok(rows.commit()?)
}

#[test]
fn the_file_has_each_row_once_after_a_crash_with_or_without_a_snapshot() {
    let (folder, socket) = (tempfile::tempdir().unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
    let mut expected = Vec::new();
    for round in 0..4 {
        let member = Server::service(Notes::default()).id(1).socket(socket.try_clone().unwrap());
        let member = member.listen(socket.local_addr().unwrap().to_string());
        let member = member.data_dir(folder.path().join("node")).patience(Duration::from_secs(60));
        let node = member.start().unwrap();
        let mut file = open(&folder.path().join("notes.db")).unwrap();
        for number in 0..3 {
            expected.push(format!("note {round}.{number}"));
            node.command(expected.last().unwrap().clone()).wait().unwrap();
            if (round, number) == (1, 1) {
                node.compact().wait().unwrap();
            }
            refresh(&mut file, &node).unwrap();
            let mut query = file.prepare("SELECT text FROM notes ORDER BY rowid").unwrap();
            let rows = query.query_map([], |row| row.get::<_, String>(0)).unwrap();
            assert_eq!(rows.collect::<Result<Vec<_>, _>>().unwrap(), expected);
        }
        node.handle().kill();
        node.wait().unwrap();
    }
}

#[test]
fn the_guide_shows_this_code() {
    let guide = include_str!("../../../docs/embed/service.md");
    let (_, section) = guide.split_once("## State on disk").unwrap();
    let (_, block) = section.split_once("```rust,ignore\n").unwrap();
    assert!(include_str!("sqlite.rs").contains(block.split_once("```").unwrap().0));
}
