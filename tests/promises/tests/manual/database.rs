//! `docs/embed/database.md`.

mod store;

use std::path::Path;

use coracle_server::database::{self, Result};
use coracle_server::{DatabaseHandle, Restore, Server};
use coracle_udp::waiting::until;
use redb::ReadableTable;
use store::{Command, NOTES, Notes};

use crate::{free_address, free_members};

#[test]
fn notes_survive_a_restore_and_a_recovery() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (old, new) = (folder.path().join("old"), folder.path().join("new"));
    let data = |cluster: &Path, id: u32| format!("{}/{id}", cluster.display());
    let member = |cluster, id| Server::database(Notes::open).id(id).data_dir(data(cluster, id));
    let file = format!("{}/notes.backup", folder.path().display());

    let members = free_members(3);
    let serve = |id| member(&old, id).members(&members).keep_log(1 << 30).start();
    let nodes = [serve(1)?, serve(2)?, serve(3)?];
    assert_eq!(answer(&nodes[0], "put milk two litres")?, None);
    assert_eq!(answer(&nodes[1], "get milk")?.as_deref(), Some("two litres"));
    let put = Command::Put { title: "tea".into(), text: "green".into() };
    assert_eq!(database::Remote::<Notes>::connect(&members)?.command(put).wait()?, None);
    assert_eq!(answer(&nodes[2], &format!("backup {file}"))?, None);
    nodes.into_iter().try_for_each(|node| node.stop().map(drop))?;

    let to = Restore::new(data(&new, 1), 1);
    database::restore(&file, to, Notes::open).map(drop)?;
    let members = free_members(1);
    let first = member(&new, 1).members(&members).start()?;
    let second = member(&new, 2).listen(free_address()).join(&members, true).start()?;
    let has_tea = || Ok(second.read_local()?.open_table(NOTES)?.get("tea")?.is_some());
    until("it has imported the notes", || matches!(has_tea(), Result::Ok(true)));
    assert_eq!(answer(&second, "remove tea")?.as_deref(), Some("green"));
    [second, first].into_iter().try_for_each(|node| node.stop().map(drop))?;

    database::recover(data(&new, 1), Notes::open).map(drop)?;
    let survivor = member(&new, 1).members(&members).start()?;
    assert_eq!(answer(&survivor, "get milk")?.as_deref(), Some("two litres"));
    assert_eq!(answer(&survivor, "get tea")?, None);
    Ok(())
}

fn answer(node: &DatabaseHandle<Notes>, line: &str) -> Result<Option<String>> {
    Ok(match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["put", title, text] => {
            node.command(Command::Put { title: title.into(), text: text.into() }).wait()?
        }
        ["remove", title] => node.command(Command::Remove { title: title.into() }).wait()?,
        ["get", title] => {
            let notes = node.read().wait()?.open_table(NOTES)?;
            notes.get(title)?.map(|text| text.value().to_owned())
        }
        ["backup", file] => node.backup(file).wait().map(|()| None)?,
        _ => return Err("usage: put TITLE TEXT | get TITLE | remove TITLE | backup FILE".into()),
    })
}

#[test]
fn the_members_agree() {
    coracle_testing::DatabaseSimulation::new(Notes::open, |random, _view| {
        let title = format!("note {}", random.below(10));
        match random.percent(80) {
            true => Command::Put { title, text: random.below(1000).to_string() },
            false => Command::Remove { title },
        }
    })
    .seeds(0..1)
    .commands(60)
    .run();
}
