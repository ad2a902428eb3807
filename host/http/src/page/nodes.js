// The nodes: role, term and log progress. Under `coracle cluster`, each has buttons that inject faults.

import { element, find, write } from "./elements.js";
import { termChip, termClass } from "./terms.js";

/** The number of entries drawn as cells, at the end of the longest log. */
const CELLS = 32;
const SIGNS = { leader: "●", candidate: "◐", "pre-candidate": "◔", follower: "○", blank: "◌" };
const STATES = { paused: ["‖", "paused"], ended: ["✕", "down"], silent: ["?", "no answer"] };

const rows = new Map();

/** Updates the nodes in place, so that buttons do not move under the pointer. */
export function showNodes({ nodes, groups, can_order }, order) {
  const top = Math.max(...nodes.map((node) => node.last ?? 0), CELLS);
  const committed = Math.max(...nodes.map((node) => node.commit ?? 0));
  for (const [id, row] of rows) {
    if (!nodes.some((node) => node.id === id)) {
      row.item.remove();
      rows.delete(id);
    }
  }
  for (const node of nodes) {
    if (!rows.has(node.id)) {
      rows.set(node.id, new Row(node, can_order, order));
      find("node-list").append(rows.get(node.id).item);
    }
    rows.get(node.id).show(node, groups, top, committed);
  }
}

class Row {
  #role = element("span", { class: "role" });
  #term = element("span");
  #committed = element("span", { class: "committed" });
  #kept = element("span", { class: "kept" });
  #log = element("span", { class: "numbers" });
  #note = element("span", { class: "note" });
  #shownTerm;
  #node;
  #groups = [];

  constructor({ id, address }, canOrder, order) {
    this.item = element("li", { "data-node": id },
      element("h3", {}, `Node ${id}`), this.#role, this.#term,
      element("span", { class: "log", "aria-hidden": "true" }, this.#kept, this.#committed),
      element("span", { class: "address" }, address), this.#log, this.#note);
    if (canOrder) this.#addButtons(id, order);
  }

  #addButtons(id, order) {
    const button = (line) => element("button", { onclick: () => order(line()) });
    const is = (state) => this.#node.state === state;
    this.kill = button(() => `${is("ended") ? "restart" : "kill"} ${id}`);
    this.pause = button(() => `${is("paused") ? "resume" : "pause"} ${id}`);
    this.cut = button(() => `partition ${apart(this.#groups, id)}`);
    this.item.append(element("span", { class: "buttons" }, this.kill, this.pause, this.cut));
  }

  show(node, groups, top, committed) {
    this.#node = node;
    this.#groups = groups;
    const { state, role, term, last, commit, condition } = node;
    const [sign, word] = STATES[state] ?? (node.is_witness ? ["◇", "witness"] : [SIGNS[role], role]);
    write(this.#role, `${sign} ${word}`);
    this.item.className = `${state} ${role} ${termClass(term)}${node.is_witness ? " witness" : ""}`;
    if (term !== null && this.#shownTerm !== term) this.#term.replaceChildren(termChip(term));
    this.#shownTerm = term;
    const share = (index) => `${(Math.min(Math.max(index - (top - CELLS), 0), CELLS) / CELLS) * 100}%`;
    this.#kept.style.width = share(last);
    this.#committed.style.width = share(Math.min(commit, last));
    write(this.#log, last === null ? "" : describe(node, committed));
    const waits = state === "running" && condition !== "ready" ? condition : "";
    write(this.#note, [waits, cutFrom(groups, node.id)].filter(Boolean).join(", "));
    if (this.kill) this.#nameButtons(node, groups);
  }

  #nameButtons({ id, state }, groups) {
    const call = (button, does) => {
      write(button, does);
      button.setAttribute("aria-label", `${does} node ${id}`);
    };
    call(this.kill, state === "ended" ? "Restart" : "Kill");
    call(this.pause, state === "paused" ? "Resume" : "Pause");
    call(this.cut, "Cut off");
    this.pause.hidden = state === "ended";
    this.cut.hidden = groups.some((group) => group.length === 1 && group[0] === id);
  }
}

/** Draws a log's progress against the cluster's commit index. */
function describe({ first, last, commit, applied, is_witness }, committed) {
  if (is_witness) return "a witness votes, but stores no entries";
  const parts = [first > 1 ? `entries ${first} to ${last}` : `${last} ${last === 1 ? "entry" : "entries"}`];
  parts.push(last > commit ? `committed up to ${commit}` : "all committed");
  if (applied < commit) parts.push(`applied up to ${applied}`);
  if (commit < committed) parts.push(`${committed - commit} behind`);
  return parts.join(", ");
}

/** The partition that isolates this node, in the prompt's syntax. */
function apart(groups, id) {
  const others = groups.map((group) => group.filter((one) => one !== id)).filter((group) => group.length > 0);
  return [[id], ...others].map((group) => group.join(",")).join(" | ");
}

function cutFrom(groups, id) {
  const others = groups.filter((group) => !group.includes(id)).flat().sort((one, other) => one - other);
  return others.length > 0 ? `cut off from ${others.join(", ")}` : "";
}
