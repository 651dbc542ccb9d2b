// The live explorer. The address is the behaviour; the server executes it, and lists the possible next steps.
import { byId, el, fill, onKeys, reveal } from "./elements.js";
import { createFaults, showFaults } from "./faults.js";
import { PLAY_PAUSE_MS, showPlaying, showPosition, showState } from "./panel.js";
import { possibleDrawing, possibleRow, sentenceOf, showSteps, showVerdict } from "./steps.js";

/** @type {Page} */
let page = JSON.parse(byId("data").textContent ?? "");
/** The longest behaviour of each branch that was visited, with the sentence of its last step. The latest is first.
 * @type {{ids: string[], last: string}[]} */
let branches = [];
/** The steps of the behaviour that was requested last. `page` lags behind until the server has answered. */
let wanted = page.ids ?? [];
let showsMinor = false;
let questions = 0;
let answeredAt = ""; // the address to which the answer of the last search belongs
let isPlaying = false;
let playedFrom = 0;
let playTimer = 0;

const takenIds = () => page.ids ?? [];

/** @param {string[]} ids */
const addressOf = (ids) => [page.start_id, ...ids].filter(Boolean).join(".");

/** @param {string[]} ids */
const linkTo = (ids) => `#${addressOf(ids) || "start"}`;

/** @param {string[]} ids @param {string[]} longer */
const isPrefix = (ids, longer) => ids.every((id, index) => id === longer[index]);

/** Request a behaviour. Play replaces the URL, so that it does not flood the browser's history.
 * @param {string[]} ids */
function go(ids) {
  wanted = ids;
  clearTimeout(playTimer);
  if (isPlaying) location.replace(linkTo(ids));
  else location.hash = linkTo(ids);
}

/** Move along the current branch.
 * @param {number} steps */
const move = (steps) => () => {
  play(false);
  go(branches[0].ids.slice(0, Math.max(0, wanted.length + steps)));
};

/** Return the server's answer; null after an error, or if a newer question was asked.
 * @param {{address: string, condition?: string}} question */
async function ask(question) {
  const number = ++questions;
  let error = "The explorer is not responding. Is `raftproof explorer` still running?";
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
  wanted = takenIds();
  play(false);
  reveal(byId("answer"));
  return null;
}

async function load() {
  // The link of a row is only its number, because the addresses of all rows together could be megabytes.
  if (/^#\d+$/.test(location.hash)) {
    play(false);
    return location.replace(linkTo(branches[0].ids.slice(0, Number(location.hash.slice(1)))));
  }
  if (location.hash !== answeredAt) fill("answer");
  const askedAt = performance.now();
  const loaded = await ask({ address: location.hash.replace(/^#(start$)?/, "") });
  if (!loaded) return;
  if (loaded.start_id !== page.start_id) branches = [];
  const top = byId("next").getBoundingClientRect().top;
  const hadFocus = byId("diagram").contains(document.activeElement);
  page = loaded;
  wanted = takenIds();
  draw();
  if (isPlaying) {
    reveal(byId("next-title"));
    clearTimeout(playTimer);
    playTimer = setTimeout(playStep, askedAt + PLAY_PAUSE_MS - performance.now()); // the pace includes the server's time
  }
  if (!hadFocus || isPlaying) return;
  if (top > innerHeight / 3) scrollBy(0, byId("next").getBoundingClientRect().top - top); // the choices stay in view
  byId("next-title").focus();
}

const startField = /** @type {HTMLInputElement} */ (byId("start-number"));
const possibleSteps = () => page.options ?? [];
const playableSteps = () => possibleSteps().filter((step) => step.weight > 0);

/** Take a step at random, by the weights from the server. Return whether there was one. */
function randomStep() {
  const steps = playableSteps();
  let rest = Math.random() * steps.reduce((sum, step) => sum + step.weight, 0);
  const chosen = steps.find((step) => (rest -= step.weight) <= 0) ?? steps.at(-1);
  if (chosen) go([...takenIds(), chosen.id]);
  return Boolean(chosen);
}

/** Follow the current branch to its end, and then take random steps. Pause at a violation. */
function playStep() {
  const count = takenIds().length;
  if (page.steps.at(-1)?.notes && count > playedFrom) play(false);
  else if (count < branches[0].ids.length) go(branches[0].ids.slice(0, count + 1));
  else if (!randomStep()) play(false);
}

/** @param {boolean} plays */
function play(plays) {
  isPlaying = plays;
  playedFrom = takenIds().length;
  clearTimeout(playTimer);
  showPlaying(plays);
  if (plays) playStep();
}

function draw() {
  const ids = takenIds();
  const last = page.steps.at(-1);
  const current = branches.find((branch) => isPrefix(ids, branch.ids)) ?? { ids, last: last ? sentenceOf(page, last) : "" };
  const others = branches.filter((branch) => !isPrefix(branch.ids, current.ids));
  branches = [current, ...others];
  const options = possibleSteps().filter((step) => showsMinor || !step.is_minor);
  for (const show of [showVerdict, showSteps]) show(page, (count) => `#${page.skipped + count}`);
  showFaults(page);
  const notices = page.notices ?? [];
  if (byId("notices").textContent !== notices.join("")) fill("notices", notices.map((text) => el("p", {}, text)));
  byId("random").ariaDisabled = `${!playableSteps().length}`;
  byId("play").ariaDisabled = `${!playableSteps().length && current.ids.length === ids.length}`;
  startField.value = (page.start_id ?? "").slice(1);
  const title = options.length ? "Choose the next step" : "No step changes the state";
  fill("next",
    el("div", { class: "row possible" },
      el("span"), possibleDrawing(page), el("h2", { id: "next-title", tabindex: -1 }, title)),
    el("ul", { id: "options", "aria-labelledby": "next-title" }, options.map((step) =>
      el("li", {}, withPreview(possibleRow(page, step), step)))),
    minorSwitch());
  fill("branches", others.length > 0 && [el("h2", {}, "Other branches"), el("ul", {}, others.map(({ ids, last }) =>
    el("li", {}, el("a", { href: linkTo(ids) }, `Step ${ids.length}: ${last}`))))]);
  showPosition(page, page.steps.length, current.ids.length > ids.length);
}

/** @param {HTMLElement} button @param {NextStep} step */
function withPreview(button, step) {
  button.onclick = () => go([...takenIds(), step.id]);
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
  const found = await ask({ address: addressOf(takenIds()), condition });
  clearInterval(timer);
  if (progress.isConnected) fill("answer", found?.text ?? "The search was stopped.");
  byId("stop").hidden = !document.getElementById("search-progress"); // a newer search may be running
  if (found?.address) location.hash = answeredAt = `#${found.address}`;
}

fill("help", "↑ and ↓ choose the next step, and Enter takes it. ← and → go back and forward. R takes a random step, and P plays and pauses.");
fill("goals", (page.goals ?? []).map((value) => el("option", { value })));
if (page.goals?.length) byId("condition").setAttribute("placeholder", `e.g. ${page.goals[0]}`);
byId("search").hidden = byId("random").hidden = false;
byId("play").onclick = () => play(!isPlaying);
byId("random").onclick = randomStep;
createFaults(page.lanes, (id) => go([...wanted, id]));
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
else history.replaceState(null, "", linkTo(takenIds()));
