//! Files whose syncs are counted. Their type is erased, so that `HostStorage` needs no parameter.

use std::io;
use std::sync::Arc;

use coracle_disk::{File, Files};

use crate::datagram::traffic::Traffic;

/// A directory, or a file in it, with a counter.
#[derive(Clone)]
pub struct Metered<F = Arc<dyn AnyFiles>> {
    inner: F,
    traffic: Traffic,
}

/// [`Files`] as a trait object.
pub trait AnyFiles: Send + Sync {
    fn list(&self) -> io::Result<Vec<String>>;
    fn create(&self, name: &str) -> io::Result<Box<dyn File>>;
    fn open(&self, name: &str) -> io::Result<Box<dyn File>>;
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    fn sync_names(&self) -> io::Result<()>;
    fn path(&self, name: &str) -> String;
    fn free(&self) -> Option<u64>;
}

struct Erased<F>(F);

impl Metered {
    pub fn new(files: impl Files + Sync, traffic: Traffic) -> Self {
        Self { inner: Arc::new(Erased(files)), traffic }
    }
}

impl<F: Files + Sync> AnyFiles for Erased<F> {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(self.0.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(self.0.open(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.0.sync_names()
    }

    fn path(&self, name: &str) -> String {
        self.0.path(name)
    }

    fn free(&self) -> Option<u64> {
        self.0.free()
    }
}

impl Files for Metered {
    type File = Metered<Box<dyn File>>;

    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn create(&self, name: &str) -> io::Result<Self::File> {
        self.inner.create(name).map(|inner| Metered { inner, traffic: self.traffic.clone() })
    }

    fn open(&self, name: &str) -> io::Result<Self::File> {
        self.inner.open(name).map(|inner| Metered { inner, traffic: self.traffic.clone() })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.traffic.synced();
        self.inner.sync_names()
    }

    fn path(&self, name: &str) -> String {
        self.inner.path(name)
    }

    fn free(&self) -> Option<u64> {
        self.inner.free()
    }
}

impl File for Metered<Box<dyn File>> {
    fn length(&self) -> io::Result<u64> {
        self.inner.length()
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.inner.write_at(offset, bytes)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.inner.set_length(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.inner.allocate(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.traffic.synced();
        self.inner.sync()
    }
}
