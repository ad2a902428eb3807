// Each term has one colour and one dash pattern throughout the page, and is labelled with its number.

import { element } from "./elements.js";

const COLOURS = 6;
/** Terms that share a colour get different dash patterns. */
const DASHES = [[3, 3], [], [8, 3], [8, 3, 2, 3]];

export const termClass = (term) => (term ? `term-${term % COLOURS}` : "term-none");
export const termDashes = (term) => (term ? DASHES[term % DASHES.length] : []);

export const termChip = (term) =>
  element("span", { class: `term ${termClass(term)}` }, `term ${term}`);

/** Renders a sentence from the cluster, with each term in its colour. */
export function withTerms(sentence) {
  return sentence.split(/\b(term \d+)\b/).map((part, place) =>
    place % 2 ? termChip(Number(part.slice(5))) : part);
}

/** Colours for a canvas, which cannot use CSS classes. They follow the system's theme. */
export function paints() {
  const style = getComputedStyle(document.documentElement);
  const colour = (name) => style.getPropertyValue(name).trim();
  const terms = Array.from({ length: COLOURS }, (_, place) => colour(`--term-${place}`));
  const [ink, quiet, line, paper] = ["--ink", "--quiet", "--line", "--paper"].map(colour);
  return { ink, quiet, line, paper, term: (term) => (term ? terms[term % COLOURS] : quiet) };
}
