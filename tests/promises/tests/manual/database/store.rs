//! The guide's `src/store.rs`.

use std::path::Path;

use coracle_server::database::{Batch, Database, Export, Import, Result};
use redb::{Durability, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition};
use serde::{Deserialize, Serialize};

pub const NOTES: TableDefinition<'_, &str, &str> = TableDefinition::new("notes");
const BOOKMARKS: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("bookmarks");

pub struct Notes(redb::Database);

#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    Put { title: String, text: String },
    Remove { title: String },
}

impl Notes {
    pub fn open(folder: &Path) -> Result<Self> {
        let mut builder = redb::Database::builder();
        let database = builder.set_cache_size(64 << 20).create(folder.join("notes.redb"))?;
        let mut transaction = database.begin_write()?;
        transaction.set_quick_repair(true);
        transaction.open_table(NOTES)?;
        transaction.open_table(BOOKMARKS)?;
        transaction.commit()?;
        Ok(Self(database))
    }
}

impl Database for Notes {
    const NAME: &str = "notes";
    type Command = Command;
    /// The note's previous text.
    type Response = Option<String>;
    type View = ReadTransaction;

    fn apply(&self, batch: Batch<'_, Self>) -> Result<()> {
        let mut transaction = self.0.begin_write()?;
        if batch.must_sync() {
            // Without this, redb reads its whole file after a crash.
            transaction.set_quick_repair(true);
        } else {
            transaction.set_durability(Durability::None)?;
        }
        let mut notes = transaction.open_table(NOTES)?;
        let bookmark = batch.run(|command| {
            let previous = match command {
                Command::Put { title, text } => notes.insert(&*title, &*text)?,
                Command::Remove { title } => notes.remove(&*title)?,
            };
            Ok(previous.map(|text| text.value().to_owned()))
        })?;
        let mut bookmarks = transaction.open_table(BOOKMARKS)?;
        bookmarks.insert(bookmark.key(), bookmark.bytes())?;
        bookmark.obsolete().try_for_each(|key| bookmarks.remove(key).map(drop))?;
        drop((notes, bookmarks));
        Ok(transaction.commit()?)
    }

    fn bookmarks(&self) -> Result<Vec<Vec<u8>>> {
        let bookmarks = self.view()?.open_table(BOOKMARKS)?;
        bookmarks.iter()?.map(|row| Ok(row?.1.value().to_vec())).collect()
    }

    fn view(&self) -> Result<ReadTransaction> {
        Ok(self.0.begin_read()?)
    }

    fn export(view: ReadTransaction, to: &mut Export<'_>) -> Result<()> {
        for row in view.open_table(NOTES)?.iter()? {
            let (title, text) = row?;
            to.write(&(title.value(), text.value()))?;
        }
        Ok(())
    }

    fn import(&mut self, from: &mut Import<'_>) -> Result<()> {
        // With a transaction of its own, the old notes free their space for the new ones.
        let transaction = self.0.begin_write()?;
        transaction.delete_table(NOTES)?;
        transaction.commit()?;
        let transaction = self.0.begin_write()?;
        let mut notes = transaction.open_table(NOTES)?;
        while let Some((title, text)) = from.read::<(String, String)>()? {
            notes.insert(&*title, &*text)?;
        }
        drop(notes);
        Ok(transaction.commit()?)
    }
}
