// The purpose of each kind of message.

const MEANINGS = {
  append: "The leader sends its entries in order, or shows that it is still there. A follower takes them only if its log agrees up to the entry before them.",
  append_reply: "The follower says how far its log agrees with the leader's. What a majority has, the leader commits.",
  pre_vote: "A node that hears no leader asks whether it would be elected, before it begins a new term. Where it would lose, it disturbs nobody.",
  pre_vote_reply: "This promises nothing. With a majority of such answers, the node stands for election.",
  vote: "A candidate asks for a vote. Each node has one vote in a term, and gives it only to a log that has all that its own has.",
  vote_reply: "With the votes of a majority, the candidate leads in this term. So there is never a second leader in it.",
  read: "A follower asks from which entry on its own copy is fresh enough to answer a read.",
  read_reply: "The leader has made sure that it still leads. The follower answers the read when it has this entry.",
  snapshot: "The leader no longer has the entries that this node lacks, so it sends a piece of its whole state.",
  snapshot_reply: "The node says which pieces of the state it has.",
  timeout_now: "The leader hands over: this node is to stand for election at once.",
  hello: "Nodes ask each other who they are, and which cluster they are in.",
  client: "A client asks for something. A node that does not lead passes it on, or names the leader.",
  reply: "The client hears what has become of its request. A command is confirmed only when it is committed.",
};

export const meaning = ({ kind, lost }) =>
  lost
    ? `${MEANINGS[kind] ?? ""} It was lost; Raft needs no message to arrive, and sends what matters anew.`.trim()
    : MEANINGS[kind] ?? "";
