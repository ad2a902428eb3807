// The recorded history: messages, and the role of each node.

const MOST_MESSAGES = 20000;
const MOST_STATES = 500;
const LOST_AFTER_US = 1e6;
const ANOTHER_CLOCK_US = 10e6;

/** When a message was first seen. A single node may know only when it arrived. */
export const timeOf = (message) => message.sent_us ?? message.received_us;

export class Past {
  messages = [];
  /** Each node's states, with their start times. */
  states = new Map();
  /** For each pair of a leader and a follower, whether the last append was a heartbeat. */
  #heartbeats = new Map();
  #gaps = [];
  #isNew = true;
  #offset = 0;

  /** The cluster's current time, in microseconds. */
  now() {
    return performance.now() * 1000 + this.#offset;
  }

  /** Converts the cluster's time to this machine's clock. */
  date(at) {
    return new Date(performance.timeOrigin + (at - this.#offset) / 1000);
  }

  /** A new stream may have a different clock. */
  begin() {
    this.#isNew = true;
  }

  /** Whether the stream has reported the time yet. */
  get hasTime() {
    return !this.#isNew;
  }

  note({ now_us, nodes }) {
    // The least delayed event gives the best estimate.
    const offset = now_us - performance.now() * 1000;
    if (this.#isNew && Math.abs(offset - this.#offset) > ANOTHER_CLOCK_US) this.#forget();
    this.#offset = this.#isNew ? offset : Math.max(offset, this.#offset);
    this.#isNew = false;
    for (const { id, state, role, term } of nodes) {
      const states = this.states.get(id) ?? [];
      this.states.set(id, states);
      const last = states.at(-1);
      if (last?.state !== state || last.role !== role || last.term !== term) {
        states.push({ at: now_us, state, role, term });
        if (states.length > MOST_STATES) states.shift();
      }
    }
    for (const id of this.states.keys()) {
      if (!nodes.some((node) => node.id === id)) this.states.delete(id);
    }
  }

  /** The number of messages that the stream has omitted since then. */
  leftOut(since) {
    return this.#gaps.reduce((sum, { at, count }) => sum + (at >= since ? count : 0), 0);
  }

  add({ messages, dropped }) {
    if (dropped > 0) this.#gaps.push({ at: this.now(), count: dropped });
    if (this.#gaps.length > MOST_STATES) this.#gaps.shift();
    messages.sort((one, other) => timeOf(one) - timeOf(other));
    for (const message of messages) message.isHeartbeat = this.#isHeartbeat(message);
    this.messages.push(...messages.filter((message) => !this.#hasArrivedLate(message)));
    this.messages.sort((one, other) => timeOf(one) - timeOf(other));
    this.messages.splice(0, this.messages.length - MOST_MESSAGES);
  }

  /** Empty appends and their replies: the most frequent messages, and the least informative. */
  #isHeartbeat({ kind, from, to, text }) {
    if (kind === "append") {
      const is = text.startsWith("heartbeat");
      this.#heartbeats.set(`${from} ${to}`, is);
      return is;
    }
    return kind === "append_reply" && (this.#heartbeats.get(`${to} ${from}`) ?? true);
  }

  /** A message that was presumed lost is reported again if it arrives, as after its receiver was paused. */
  #hasArrivedLate({ from, to, sent_us, received_us, kind, lost }) {
    if (lost || received_us - sent_us < LOST_AFTER_US) return false;
    const known = this.messages.find((one) =>
      one.lost && one.sent_us === sent_us && one.from === from && one.to === to && one.kind === kind);
    if (known) Object.assign(known, { lost, received_us });
    return known !== undefined;
  }

  #forget() {
    this.messages = [];
    this.states.clear();
  }
}
