// The headline of the Raft view.

import { setHeadline } from "./views.js";

export function showSummary({ nodes }) {
  const running = nodes.filter(({ state }) => state === "running");
  const leaders = running.filter(({ role }) => role === "leader").sort((one, other) => other.term - one.term);
  const leader = leaders[0];
  const sentence = leader ? `Node ${leader.id} is the Raft leader in term ${leader.term}` : "No node is the Raft leader";
  const commit = Math.max(0, ...nodes.map((node) => node.commit));
  const parts = [`${running.length} of ${nodes.length} nodes ${running.length === 1 ? "answers" : "answer"}`];
  if (!leader) parts.push("a leader needs a majority of the voters that reach each other");
  parts.push(`entries up to ${commit} are committed`);
  setHeadline("cluster", sentence, `${parts.join("; ")}.`, leader ? "" : "critical");
}
