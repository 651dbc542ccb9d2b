// A finished behaviour. The URL's fragment is the number of the chosen step, such as #3.
import { byId, fill, onKeys, reveal } from "./elements.js";
import { PLAY_PAUSE_MS, showPlaying, showPosition } from "./panel.js";
import { showSteps } from "./steps.js";

/** @type {Page} */
const page = JSON.parse(byId("data").textContent ?? "");
const LONG_BEHAVIOUR = 40; // steps; a longer behaviour that ends in a violation opens scrolled to its end
let playTimer = 0;

/** @param {number} count */
const clamped = (count) => Math.max(0, Math.min(page.steps.length, count));

/** @param {number} count */
const linkTo = (count) => `#${page.skipped + clamped(count)}`;

const chosen = () => clamped(/^#\d+$/.test(location.hash) ? Number(location.hash.slice(1)) - page.skipped : Infinity);
const revealChosen = () => reveal(byId(`step-${Math.max(1, chosen())}`));
const show = () => showPosition(page, chosen(), chosen() < page.steps.length);

/** Choose a step. This adds nothing to the browser's history, which an embedded page shares with its parent.
 * @param {number} count */
const go = (count) => location.replace(linkTo(count));

/** @param {number} steps */
const move = (steps) => () => {
  play(false);
  go(chosen() + steps);
};

/** Start or pause Play. At the last step, Play starts from the beginning.
 * @param {boolean} plays */
function play(plays) {
  clearInterval(playTimer);
  playTimer = 0;
  showPlaying(plays);
  if (!plays) return;
  go(chosen() < page.steps.length ? chosen() + 1 : 0);
  playTimer = setInterval(() => (chosen() < page.steps.length ? go(chosen() + 1) : play(false)), 2 * PLAY_PAUSE_MS);
}

fill("help", "Click a step to see the state after it, or use the arrow keys, Home and End. P plays and pauses.");
byId("back").onclick = move(-1);
byId("forward").onclick = move(1);
byId("play").onclick = () => play(!playTimer);
addEventListener("click", (event) => {
  const link = event.target instanceof Element && event.target.closest("a");
  if (!link || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  play(false);
  location.replace(link.hash);
});
onKeys({
  ArrowUp: move(-1), ArrowLeft: move(-1), ArrowDown: move(1), ArrowRight: move(1),
  Home: move(-Infinity), End: move(Infinity), p: () => play(!playTimer),
});
addEventListener("hashchange", () => {
  show();
  revealChosen();
});
showSteps(page, linkTo);
show();
if (chosen() > 0 && (location.hash || (page.steps.length > LONG_BEHAVIOUR && page.steps.at(-1)?.notes))) revealChosen();
