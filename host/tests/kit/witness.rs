//! Clusters of two servers and a witness.

use serde_json::Value;

use super::{Cluster, awaited, eventually};

impl Cluster {
    /// Forms a durable cluster of two servers and a witness.
    pub fn with_witness(extra: &[&str]) -> Self {
        let team = Self::of(3).durable().witness().no_console().with(extra).form();
        team.await_whole();
        team
    }

    /// Returns the leader's index, once it reports that new commands get this many copies.
    #[track_caller]
    pub fn leader_with(&self, copies: u64) -> usize {
        let leads = |status: Value| status["role"] == "leader" && status["copies"] == copies;
        let leader = awaited(|| (0..2).find(|index| self.status(*index).is_some_and(leads)));
        leader.unwrap_or_else(|| panic!("nobody leads with {copies} copies: {:?}", self.status(0)))
    }

    /// Waits until both servers hold everything, and the witness answers their leader.
    #[track_caller]
    pub fn await_whole(&self) {
        let leader = self.leader_with(2);
        let witness = || self.status_of(WITNESS);
        let follows = eventually(|| witness()["leader"] == leader as u64 + 1);
        assert!(follows && witness()["witness"] == true, "{}", witness());
        let is_member = eventually(|| {
            let ended = self.ask(&["member", "list", "--json"]);
            assert_eq!(ended.code, Some(0), "{ended:?}");
            let list: Value = serde_json::from_str(&ended.output).unwrap();
            // During an election it says that the list may be old.
            assert!(ended.errors.is_empty() || list["current"] == false, "{ended:?}");
            let members = list["members"].as_array().unwrap();
            let lives = [0, 1, 2].map(|place| self.status_of(place)["incarnation"].clone());
            let voters: Vec<_> = members.iter().filter(|it| it["part"] == "voter").collect();
            list["current"] == true
                && members.len() == 3
                && voters.len() == 3
                && voters.iter().all(|it| lives.contains(&it["incarnation"]))
        });
        assert!(is_member, "{:?}", self.ask(&["member", "list"]));
    }
}

/// The index of the witness.
pub const WITNESS: usize = 2;
