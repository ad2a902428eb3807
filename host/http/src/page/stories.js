// Explains how the current leader was elected: newest story first, each with its messages.

import { element, find } from "./elements.js";
import { timeOf } from "./past.js";
import { withTerms } from "./terms.js";

const MOST = 100;
/** A loss is detected only after a second, and the messages just after a story belong to it too. */
const UNTIL_WHOLE_MS = 1800;
const [BEFORE_US, AFTER_US] = [500e3, 500e3];

/** The stories already shown, since each new stream repeats the latest ones. */
const known = new Set();
let newest;

/** Adds a story. `replay` shows a list of messages, with one selected. */
export function tell({ at_us, text }, past, replay) {
  const name = `${at_us} ${text}`;
  if (known.has(name) || text === newest) return;
  known.add(name);
  newest = text;
  const date = past.date(at_us);
  const clock = date.toTimeString().slice(0, 8);
  const time = element("time", { datetime: date.toISOString(), title: date.toLocaleString() }, clock);
  const item = element("li", {}, time, element("span", {}, ...withTerms(text)));
  find("no-stories").hidden = true;
  find("story-list").prepend(item);
  find("story-list").children[MOST]?.remove();
  // They are kept with the story, which may be read hours later.
  setTimeout(() => {
    const messages = past.messages.filter((one) => Math.abs(timeOf(one) - at_us) < BEFORE_US + AFTER_US);
    const news = messages.filter((one) => !one.isHeartbeat);
    const first = news.find((one) => timeOf(one) >= at_us - 1000) ?? news.at(-1);
    if (!first) return;
    const onclick = () => replay(messages, first);
    item.append(element("button", { onclick, "aria-label": `Show messages of ${clock}`, class: "link" }, "Show"));
  }, UNTIL_WHOLE_MS);
}
