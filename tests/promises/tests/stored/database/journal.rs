//! Numbered lines in redb.

use std::path::Path;
use std::sync::Arc;

use coracle_server::database::{Batch, Database, Export, Import, Result};
use redb::{
    Durability, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    TableDefinition,
};
use serde::{Deserialize, Serialize};

pub struct Journal {
    file: Arc<redb::Database>,
    can_import: bool,
}

#[derive(Serialize, Deserialize)]
pub enum Command {
    Append {
        line: String,
    },
    /// Removes the last line, and syncs.
    Undo,
}

impl Journal {
    pub fn open(folder: &Path) -> Result<Self> {
        let file = redb::Database::create(folder.join("journal.redb"))?;
        let transaction = file.begin_write()?;
        transaction.open_table(LINES)?;
        transaction.open_table(BOOKMARKS)?;
        transaction.commit()?;
        Ok(Self { file: Arc::new(file), can_import: true })
    }

    /// Never closes the file, which would sync it. So its member ends as a killed process does.
    pub fn open_for_good(folder: &Path) -> Result<Self> {
        Self::open(folder).inspect(|journal| std::mem::forget(Arc::clone(&journal.file)))
    }

    pub fn open_without_import(folder: &Path) -> Result<Self> {
        Ok(Self { can_import: false, ..Self::open(folder)? })
    }
}

pub fn lines(view: &ReadTransaction) -> Result<Vec<String>> {
    view.open_table(LINES)?.iter()?.map(|row| Ok(row?.1.value().to_owned())).collect()
}

impl Database for Journal {
    const NAME: &str = "journal";
    /// Above 1, so that the directory has a file for it.
    const VERSION: u32 = 2;
    type Command = Command;
    /// The new number of lines.
    type Response = u64;
    type View = ReadTransaction;

    fn apply(&self, batch: Batch<'_, Self>) -> Result<()> {
        let mut transaction = self.file.begin_write()?;
        let mut syncs = batch.must_sync();
        let mut lines = transaction.open_table(LINES)?;
        let bookmark = batch.run(|command| {
            syncs |= matches!(command, Command::Undo);
            match command {
                Command::Append { line } => drop(lines.insert(lines.len()?, &*line)?),
                Command::Undo => drop(lines.pop_last()?),
            }
            Ok(lines.len()?)
        })?;
        let mut bookmarks = transaction.open_table(BOOKMARKS)?;
        bookmarks.insert(bookmark.key(), bookmark.bytes())?;
        bookmark.obsolete().try_for_each(|key| bookmarks.remove(key).map(drop))?;
        drop((lines, bookmarks));
        if !syncs {
            transaction.set_durability(Durability::None)?;
        }
        Ok(transaction.commit()?)
    }

    fn bookmarks(&self) -> Result<Vec<Vec<u8>>> {
        let bookmarks = self.view()?.open_table(BOOKMARKS)?;
        bookmarks.iter()?.map(|row| Ok(row?.1.value().to_vec())).collect()
    }

    fn view(&self) -> Result<ReadTransaction> {
        Ok(self.file.begin_read()?)
    }

    fn export(view: ReadTransaction, to: &mut Export<'_>) -> Result<()> {
        for row in (0_u64..).zip(lines(&view)?) {
            to.write(&row)?;
        }
        Ok(())
    }

    fn import(&mut self, from: &mut Import<'_>) -> Result<()> {
        self.can_import.ok_or("the import is interrupted")?;
        assert_eq!(from.version(), Self::VERSION);
        let transaction = self.file.begin_write()?;
        transaction.delete_table(LINES)?;
        let mut lines = transaction.open_table(LINES)?;
        while let Some((number, line)) = from.read::<(u64, String)>()? {
            lines.insert(number, &*line)?;
        }
        drop(lines);
        Ok(transaction.commit()?)
    }
}

const LINES: TableDefinition<'_, u64, &str> = TableDefinition::new("lines");
const BOOKMARKS: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("bookmarks");
