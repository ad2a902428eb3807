//! The mistakes that the model must find, one switch each.

/// A rule broken on purpose.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Mistake {
    /// Rule 1: a process that lost everything keeps its old incarnation.
    SameIdentity,
    /// Rule 1: a message to an earlier incarnation is accepted.
    DestinationUnchecked,
    /// Rule 3: a majority of blank nodes forms an epoch.
    MajorityFormation,
    /// Rule 3: blank answers suffice, without a round of acceptance.
    OneRoundFormation,
    /// Rule 5: the member is swapped by one entry, without a joint configuration.
    OneEntrySwap,
    /// Rule 6: a vote counts for every incarnation of its id.
    VotesById,
    /// Rule 6: a learner's acknowledgement counts for the member that it will replace.
    LearnersCounted,
    /// Rule 5: the joint configuration is left before it is committed.
    JointLeftEarly,
    /// Rule 6: only the new half of a joint configuration counts.
    NewHalfOnly,
    /// Rule 2: joining an epoch does not drop the evidence.
    EvidenceKept,
    /// Rule 2: an answer to an old question counts.
    AnyNonce,
    /// Rule 4: a blank member ignores vote requests.
    BlankNeverVotes,
    /// Rule 9: a process that resets keeps its incarnation.
    ResetWithoutRedraw,
    /// Rule 9: a process that holds clients' commands redraws instead of halting.
    HaltForgets,
    /// Rule 9: a process that holds clients' commands redraws if its log does not name it.
    UnnamedForgets,
    /// First start: a process in an epoch restarts blank from its disk, and joins another.
    BindingForgotten,
    /// First start: quorums count only the members with an incarnation, not all ids.
    QuorumOfThePresent,
    /// First start: a node that lost its disk claims a first start again.
    LostDiskStarts,
}

impl Mistake {
    /// Each mistake with its command-line name.
    pub const ALL: [(Self, &'static str); 18] = [
        (Self::SameIdentity, "same-identity"),
        (Self::DestinationUnchecked, "destination-unchecked"),
        (Self::MajorityFormation, "majority-formation"),
        (Self::OneRoundFormation, "one-round-formation"),
        (Self::OneEntrySwap, "one-entry-swap"),
        (Self::VotesById, "votes-by-id"),
        (Self::LearnersCounted, "learners-counted"),
        (Self::JointLeftEarly, "joint-left-early"),
        (Self::NewHalfOnly, "new-half-only"),
        (Self::EvidenceKept, "evidence-kept"),
        (Self::AnyNonce, "any-nonce"),
        (Self::BlankNeverVotes, "blank-never-votes"),
        (Self::ResetWithoutRedraw, "reset-without-redraw"),
        (Self::HaltForgets, "halt-forgets"),
        (Self::UnnamedForgets, "unnamed-forgets"),
        (Self::BindingForgotten, "binding-forgotten"),
        (Self::QuorumOfThePresent, "quorum-of-the-present"),
        (Self::LostDiskStarts, "lost-disk-starts"),
    ];

    /// Whether it is found by walks through a first start.
    #[must_use]
    pub fn is_of_first_start(self) -> bool {
        matches!(self, Self::BindingForgotten | Self::QuorumOfThePresent | Self::LostDiskStarts)
    }

    /// Whether it affects only liveness: withheld votes cannot elect a second leader.
    #[must_use]
    pub fn costs_only_service(self) -> bool {
        matches!(self, Self::BlankNeverVotes)
    }

    /// The mistake of this name, if there is one.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known)| *known == name).map(|(mistake, _)| *mistake)
    }
}
