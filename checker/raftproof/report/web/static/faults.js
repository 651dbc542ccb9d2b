// The servers that the reader keeps down, and the links that are cut. They only hide steps, so no address has them.
import { el, fill } from "./elements.js";

/** @type {Set<number>} */
const down = new Set();
/** Each link as its two lanes, the smaller one first.
 * @type {Set<string>} */
const cut = new Set();

/** @param {number[]} lanes */
const linkOf = (...lanes) => `${lanes.sort((a, b) => a - b)}`;

/** Return them as the server expects them in a search. */
export const outage = () => ({ down: [...down], cut: [...cut].map((link) => link.split(",").map(Number)) });

/** Return whether a step cannot happen now. A message may still be lost.
 * @param {Page} page @param {NarratedStep} step */
export function isPrevented(page, step) {
  if (step.kind === "loss") return false;
  const isCut = step.message !== undefined && cut.has(linkOf(page.messages[step.message].source, step.lane));
  return down.has(step.lane) || isCut;
}

/** @param {number} lane */
export const isDown = (lane) => down.has(lane);

/** Show a switch for each process and for each link.
 * @param {string[]} lanes @param {() => void} onChange */
export function showFaults(lanes, onChange) {
  /** @template T @param {Set<T>} chosen @param {T} item @param {string} text @param {string} label */
  function toggle(chosen, item, text, label) {
    const button = el("button", { "aria-pressed": "false", "aria-label": label, title: label }, text);
    button.onclick = () => {
      if (!chosen.delete(item)) chosen.add(item);
      button.ariaPressed = `${chosen.has(item)}`;
      onChange();
    };
    return button;
  }
  const pairs = lanes.flatMap((_, a) => lanes.map((_, b) => [a, b])).filter(([a, b]) => a < b);
  fill("faults", lanes.length > 1 && [
    el("div", { role: "group" }, el("span", {}, "Keep down"),
      lanes.map((name, lane) => toggle(down, lane, name, `Keep ${name} down`))),
    el("div", { role: "group" }, el("span", {}, "Cut a link"), pairs.map(([a, b]) =>
      toggle(cut, linkOf(a, b), `${lanes[a]}–${lanes[b]}`, `Cut the link between ${lanes[a]} and ${lanes[b]}`))),
  ]);
}
