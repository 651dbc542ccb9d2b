// The live explorer. The address is the behaviour; the server executes it, and lists the possible next steps.
import { byId, el, fill, onKeys } from "./elements.js";
import { isDown, isPrevented, outage, showFaults } from "./faults.js";
import { showPosition, showState } from "./panel.js";
import { possibleDrawing, possibleRow, sentenceOf, showSteps } from "./steps.js";

/** @type {Page} */
let page = JSON.parse(byId("data").textContent ?? "");
/** The longest behaviour of each branch that was visited, the latest first.
 * @type {NarratedStep[][]} */
let branches = [];
let showsMinor = false;
let questions = 0;
let answeredAt = ""; // the address to which the answer of the last search belongs
let isPlaying = false;
let playTimer = 0;

const PLAY_PAUSE_MS = 600;
const MAX_PLAYED_STEPS = 500; // an address has a limit
/** How often a random step is of each kind. Without weights, timeouts and crashes would prevent all progress. */
const WEIGHTS = { receive: 12, input: 1, crash: 0.15, loss: 0.3 };

/** @param {NarratedStep[]} steps */
const addressOf = (steps) => [page.start_id, ...steps.map((step) => step.id)].filter(Boolean).join(".");

/** @param {NarratedStep[]} steps */
const linkTo = (steps) => `#${addressOf(steps) || "start"}`;

/** @param {NarratedStep[]} steps @param {NarratedStep[]} longer */
const isPrefix = (steps, longer) => steps.every((step, index) => step.id === longer[index]?.id);

/** @param {NarratedStep[]} steps */
function go(steps) {
  location.hash = linkTo(steps);
}

/** Move along the current branch.
 * @param {number} steps */
const move = (steps) => () => go(branches[0].slice(0, Math.max(0, page.steps.length + steps)));

/** Return the server's answer; null after an error, or if a newer question was asked.
 * @param {{address: string, condition?: string, down?: number[], cut?: number[][]}} question */
async function ask(question) {
  const number = ++questions;
  let error = "The explorer does not answer. Is it still running?";
  try {
    const response = await fetch("ask", { method: "POST", body: JSON.stringify(question) });
    const text = await response.text();
    if (number !== questions) return null;
    if (response.ok) return JSON.parse(text);
    error = text;
  } catch (cause) {
    console.warn(cause);
  }
  fill("answer", el("span", { class: "bad" }, error));
  byId("answer").scrollIntoView({ block: "nearest" });
  return null;
}

async function load() {
  if (location.hash !== answeredAt) fill("answer");
  const loaded = await ask({ address: location.hash.replace(/^#(start$)?/, "") });
  if (!loaded) return play(false);
  if (loaded.start_id !== page.start_id) branches = [];
  const top = byId("next").getBoundingClientRect().top;
  const hadFocus = byId("diagram").contains(document.activeElement);
  page = loaded;
  draw();
  if (isPlaying) {
    byId("next-title").scrollIntoView({ block: "nearest" });
    clearTimeout(playTimer);
    playTimer = setTimeout(playStep, PLAY_PAUSE_MS);
  }
  if (!hadFocus) return;
  if (top > innerHeight / 3) scrollBy(0, byId("next").getBoundingClientRect().top - top); // the choices stay in view
  byId("next-title").focus();
}

const startField = /** @type {HTMLInputElement} */ (byId("start"));
const possibleSteps = () => (page.options ?? []).filter((step) => !isPrevented(page, step));
const effectiveSteps = () => possibleSteps().filter((step) => !step.is_minor || step.kind === "loss");

/** Take a step at random; return whether there was one. */
function randomStep() {
  const steps = effectiveSteps();
  let rest = Math.random() * steps.reduce((sum, step) => sum + WEIGHTS[step.kind], 0);
  const chosen = steps.find((step) => (rest -= WEIGHTS[step.kind]) <= 0) ?? steps.at(-1);
  if (chosen) go([...page.steps, chosen]);
  return Boolean(chosen);
}

/** Follow the current branch to its end, and then take random steps. Pause at a violation. */
function playStep() {
  const isAtFault = Boolean(page.steps.at(-1)?.notes) && page.steps.length > playedFrom;
  if (isAtFault || page.steps.length >= MAX_PLAYED_STEPS) play(false);
  else if (possibleSteps().some((step) => step.id === branches[0][page.steps.length]?.id)) move(1)();
  else if (!randomStep()) play(false);
}

let playedFrom = 0;

/** @param {boolean} plays */
function play(plays) {
  isPlaying = plays;
  playedFrom = page.steps.length;
  clearTimeout(playTimer);
  byId("play").ariaPressed = `${plays}`;
  fill("play", plays ? "Pause" : "Play");
  if (plays) playStep();
}

function draw() {
  const { steps } = page;
  const current = branches.find((branch) => isPrefix(steps, branch)) ?? steps;
  const others = branches.filter((branch) => !isPrefix(branch, current));
  branches = [current, ...others];
  const options = possibleSteps().filter((step) => showsMinor || !step.is_minor);
  showSteps(page, (count) => linkTo(steps.slice(0, count)));
  byId("lanes").querySelectorAll("b").forEach((name, lane) => name.classList.toggle("down", isDown(lane)));
  byId("random").ariaDisabled = `${!effectiveSteps().length}`;
  startField.value = (page.start_id ?? "").slice(1);
  const title = options.length ? "Choose the next step" : "Nothing new can happen";
  fill("next",
    el("div", { class: "row possible" },
      el("span"), possibleDrawing(page), el("h2", { id: "next-title", tabindex: -1 }, title)),
    el("ul", { id: "options", "aria-labelledby": "next-title" }, options.map((step) =>
      el("li", {}, withPreview(possibleRow(page, step), step)))),
    minorSwitch());
  fill("branches", others.length > 0 && [el("h2", {}, "Other branches"), el("ul", {}, others.map(branchItem))]);
  showPosition(page, steps.length, current.length > steps.length);
}

/** @param {HTMLElement} button @param {NarratedStep} step */
function withPreview(button, step) {
  button.onclick = () => go([...page.steps, step]);
  // Not on "pointerenter": after a click, a new button under a resting pointer would hide the result.
  button.onpointermove = button.onfocus = () => showState(page, [...page.steps, step], true);
  button.onpointerleave = button.onblur = () => showState(page, page.steps);
  return button;
}

function minorSwitch() {
  const count = possibleSteps().filter((step) => step.is_minor).length;
  const button = el("button", { id: "minor", "aria-expanded": `${showsMinor}` },
    `${showsMinor ? "Hide" : "Show"} losses and steps with little effect (${count})`);
  button.onclick = () => {
    showsMinor = !showsMinor;
    draw();
    byId("minor").focus();
  };
  return count > 0 && button;
}

/** @param {NarratedStep[]} steps */
function branchItem(steps) {
  const last = sentenceOf(page, steps[steps.length - 1]);
  return el("li", {}, el("a", { href: linkTo(steps) }, `Step ${steps.length}: ${last}`));
}

/** @param {number} rows */
const focusOption = (rows) => () => {
  const buttons = [...byId("next").querySelectorAll("button")];
  buttons[Math.max(0, buttons.findIndex((button) => button === document.activeElement) + rows)]?.focus();
};

/** @param {Event} event */
async function search(event) {
  event.preventDefault();
  play(false);
  const progress = el("span", { id: "search-progress", "aria-hidden": true });
  const timer = setInterval(async () => progress.replaceChildren(await (await fetch("progress")).text()), 500);
  fill("answer", "Searching… ", progress);
  answeredAt = location.hash;
  byId("stop").hidden = false;
  const condition = /** @type {HTMLInputElement} */ (byId("condition")).value;
  const found = await ask({ address: addressOf(page.steps), condition, ...outage() });
  clearInterval(timer);
  if (progress.isConnected) fill("answer", found?.text ?? "The search was stopped.");
  byId("stop").hidden = !document.getElementById("search-progress"); // a newer search may be running
  if (found?.address) location.hash = answeredAt = `#${found.address}`;
}

fill("help", "↑ and ↓ choose the next step, and Enter takes it. ← and → go back and forward. R takes a random step, and P plays.");
fill("goals", (page.goals ?? []).map((value) => el("option", { value })));
byId("search").hidden = byId("controls").hidden = false;
byId("play").onclick = () => play(!isPlaying);
byId("random").onclick = randomStep;
showFaults(page.lanes, draw);
byId("starts").hidden = !page.start_count;
fill("start-count", `of 0 to ${(page.start_count ?? 1) - 1}`);
startField.max = `${(page.start_count ?? 1) - 1}`;
startField.onchange = () => startField.reportValidity() && (location.hash = `#s${startField.value}`);
byId("search").onsubmit = search;
byId("stop").onclick = load; // any other question stops the search
byId("back").onclick = move(-1);
byId("forward").onclick = move(1);
onKeys({
  ArrowUp: focusOption(-1), ArrowDown: focusOption(1), ArrowLeft: move(-1), ArrowRight: move(1),
  Home: move(-Infinity), End: move(Infinity), r: randomStep, p: () => play(!isPlaying),
});
addEventListener("hashchange", load);
draw();
if (location.hash) load();
else history.replaceState(null, "", linkTo(page.steps));
