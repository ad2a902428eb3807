//! A small persistent map, for facts that later agents cannot rediscover.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::mem;
use std::path::PathBuf;

use crate::system::files;

/// Texts by their key.
pub struct Notes {
    file: PathBuf,
    /// It is read when it is first needed.
    all: Option<BTreeMap<String, String>>,
    /// Whether the file lacks recent changes.
    is_dirty: bool,
}

impl Notes {
    pub const fn new(file: PathBuf) -> Self {
        Self { file, all: None, is_dirty: false }
    }

    pub fn get(&mut self, key: &str) -> Option<&str> {
        self.all().get(key).map(String::as_str)
    }

    pub fn keys(&mut self) -> Vec<String> {
        self.all().keys().cloned().collect()
    }

    /// Keeps a text, at least for as long as this agent runs.
    pub fn insert(&mut self, key: &str, text: &str) {
        self.is_dirty |=
            self.all().insert(key.to_owned(), text.to_owned()).as_deref() != Some(text);
        if mem::take(&mut self.is_dirty)
            && let Err(why) = self.save()
        {
            log::warn!("a later agent will know less about the containers: {why}");
        }
    }

    /// Forgets a text. The file follows with the next [`insert`](Self::insert).
    pub fn remove(&mut self, key: &str) {
        self.is_dirty |= self.all().remove(key).is_some();
    }

    fn save(&mut self) -> io::Result<()> {
        let text = serde_json::to_string(self.all())?;
        files::replace(&self.file, &text, 0o644, None).map(drop)
    }

    fn all(&mut self) -> &mut BTreeMap<String, String> {
        self.all.get_or_insert_with(|| {
            let read = files::read(&self.file).and_then(|text| Ok(serde_json::from_str(&text)?));
            read.unwrap_or_else(|why| {
                if why.kind() != ErrorKind::NotFound {
                    log::warn!("the notes in {} are lost: {why}", self.file.display());
                }
                BTreeMap::new()
            })
        })
    }
}
