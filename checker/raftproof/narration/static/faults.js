// The switches that take a server down and cut a link. Each click adds a step to the behaviour; see ../../checking/explorer/url_replay.py.
import { byId, el, fill } from "./elements.js";

/** Create a switch for each process and for each link.
 * @param {string[]} lanes @param {(id: string) => void} take adds the step with this id */
export function createFaults(lanes, take) {
  /** @param {string} id @param {string} text @param {string} label */
  function toggle(id, text, label) {
    const button = el("button", { "data-id": id, "aria-label": label, title: label }, text);
    button.onclick = () => take(id);
    return button;
  }
  const pairs = lanes.flatMap((_, a) => lanes.map((_, b) => [a, b])).filter(([a, b]) => a < b);
  fill("faults", lanes.length > 1 && [
    el("div", { role: "group" }, el("span", {}, "Keep down"),
      lanes.map((name, lane) => toggle(`d${lane}`, name, `Keep ${name} down`))),
    el("div", { role: "group" }, el("span", {}, "Cut a link"), pairs.map(([a, b]) =>
      toggle(`c${a}-${b}`, `${lanes[a]}–${lanes[b]}`, `Cut the link between ${lanes[a]} and ${lanes[b]}`))),
  ]);
}

/** Show which switches are on after the page's last step.
 * @param {Page} page */
export function showFaults({ down = [], cut = [] }) {
  const active = [...down.map((lane) => `d${lane}`), ...cut.map(([a, b]) => `c${a}-${b}`)];
  for (const button of byId("faults").querySelectorAll("button")) {
    button.ariaPressed = `${active.includes(button.dataset.id ?? "")}`;
  }
}
