//! The database that members of both versions run: one file, which each transaction replaces.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use coracle_server::database::{Batch, Database, Export, Import, Result};
use serde::{Deserialize, Serialize};

pub struct Ledger {
    file: PathBuf,
    contents: Mutex<Contents>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Contents {
    pub amounts: Vec<u64>,
    /// Whether this member has imported another's rows.
    pub is_imported: bool,
    bookmarks: BTreeMap<u32, Vec<u8>>,
}

impl Contents {
    pub fn total(&self) -> u64 {
        self.amounts.iter().sum()
    }
}

impl Ledger {
    pub fn open(folder: &Path) -> Result<Self> {
        let file = folder.join("ledger");
        let contents = if file.exists() {
            rmp_serde::from_slice(&fs::read(&file)?)?
        } else {
            Contents::default()
        };
        Ok(Self { file, contents: Mutex::new(contents) })
    }

    /// Nothing is synced, since the tests cut no power.
    fn commit(&self, contents: Contents) -> Result<()> {
        let new = self.file.with_extension("new");
        fs::write(&new, rmp_serde::to_vec(&contents)?)?;
        fs::rename(new, &self.file)?;
        *self.contents.lock().unwrap() = contents;
        Ok(())
    }
}

impl Database for Ledger {
    const NAME: &str = "ledger";
    type Command = u64;
    /// The new total.
    type Response = u64;
    type View = Contents;

    fn apply(&self, batch: Batch<'_, Self>) -> Result<()> {
        let mut contents = self.view()?;
        let bookmark = batch.run(|amount| {
            contents.amounts.push(amount);
            Ok(contents.total())
        })?;
        contents.bookmarks.insert(bookmark.key(), bookmark.bytes().to_vec());
        bookmark.obsolete().for_each(|key| _ = contents.bookmarks.remove(&key));
        self.commit(contents)
    }

    fn bookmarks(&self) -> Result<Vec<Vec<u8>>> {
        Ok(self.view()?.bookmarks.into_values().collect())
    }

    fn view(&self) -> Result<Contents> {
        Ok(self.contents.lock().unwrap().clone())
    }

    fn export(view: Contents, to: &mut Export<'_>) -> Result<()> {
        for amount in &view.amounts {
            to.write(amount)?;
        }
        Ok(())
    }

    fn import(&mut self, from: &mut Import<'_>) -> Result<()> {
        let mut contents = Contents { is_imported: true, ..Contents::default() };
        while let Some(amount) = from.read()? {
            contents.amounts.push(amount);
        }
        self.commit(contents)
    }
}
