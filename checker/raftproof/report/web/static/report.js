// A finished behaviour. The address has the number of the chosen step.
import { byId, fill, onKeys } from "./elements.js";
import { showPosition } from "./panel.js";
import { showSteps } from "./steps.js";

/** @type {Page} */
const page = JSON.parse(byId("data").textContent ?? "");
const LONG_BEHAVIOUR = 40; // steps; a longer one that ends in a fault opens there

/** @param {number} count */
const clamped = (count) => Math.max(0, Math.min(page.steps.length, count));

/** @param {number} count */
const linkTo = (count) => `#${page.skipped + clamped(count)}`;

const chosen = () => clamped(/^#\d+$/.test(location.hash) ? Number(location.hash.slice(1)) - page.skipped : Infinity);
const chosenRow = () => document.getElementById(`step-${chosen()}`);
const show = () => showPosition(page, chosen(), chosen() < page.steps.length);

/** @param {number} steps */
const move = (steps) => () => location.replace(linkTo(chosen() + steps));

fill("help", "The arrow keys, Home and End go through the steps.");
byId("back").onclick = move(-1);
byId("forward").onclick = move(1);
onKeys({
  ArrowUp: move(-1), ArrowLeft: move(-1), ArrowDown: move(1), ArrowRight: move(1),
  Home: move(-Infinity), End: move(Infinity),
});
addEventListener("hashchange", () => {
  show();
  chosenRow()?.scrollIntoView({ block: "nearest" });
});
showSteps(page, linkTo);
show();
if (location.hash || (page.steps.length > LONG_BEHAVIOUR && page.steps.at(-1)?.notes)) {
  chosenRow()?.scrollIntoView({ block: "nearest" });
}
