//! Programs as users wrote them against commit 2879136d. They are never edited: see `README.md`.

mod agent;
mod etcd;
mod jobs;
mod member;
mod receive;
mod service;
mod stored;
