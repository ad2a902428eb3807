// The two views, and the headline of the one that is shown.

import { find, write } from "./elements.js";

const KEY = "view";
const VIEWS = ["operations", "cluster"];
const headlines = {};
let current = null;

export const isShown = (view) => current === view;

/** Shows the first view: the last one chosen in this tab, or `fallback`. Later calls change nothing. */
export function openView(fallback, onChange) {
  if (current !== null) return render();
  const show = (view) => {
    current = view;
    render();
    onChange();
  };
  for (const view of VIEWS) {
    find(`show-${view}`).addEventListener("click", () => {
      sessionStorage.setItem(KEY, view);
      show(view);
    });
  }
  find("views").hidden = false;
  show(VIEWS.find((view) => view === sessionStorage.getItem(KEY)) ?? fallback);
}

/** `tone` is a verdict of `coracle health`, or empty. */
export function setHeadline(view, sentence, details, tone) {
  headlines[view] = { sentence, details, tone };
  if (isShown(view) && find("token").hidden) render();
}

function render() {
  for (const view of VIEWS) {
    find(view).hidden = !isShown(view);
    find(`show-${view}`).setAttribute("aria-pressed", isShown(view));
  }
  find("skip").hidden = !isShown("cluster");
  const { sentence, details, tone } = headlines[current] ?? { sentence: "Checking…", details: "", tone: "" };
  write(find("summary"), sentence);
  write(find("details"), details);
  find("summary").className = tone;
  document.title = `${sentence} · coracle`;
}
