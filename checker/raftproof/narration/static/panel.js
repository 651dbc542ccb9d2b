// The state after a step: processes, logs, messages and properties. Changes by that step are marked.
import { byId, el, fill } from "./elements.js";

export const PLAY_PAUSE_MS = 600;
const MAX_ENTRIES = 10; // of longer logs, the part around the acting server's last entry is shown
const MAX_ENTRIES_BESIDE = 4; // a longer log goes below its server, where its cells have room for their commands
const TERM_COLOURS = 5; // as in ../sequence_diagram.py
const unfolded = new Set(["messages", "lost-messages"]);

/** For each class of a log's cell, the text of a sample and its meaning. */
const CELLS = {
  stored: ["1", "a log entry of term 1"],
  committed: ["1", "committed"],
  changed: ["1", "changed by this step"],
  deleted: ["1", "deleted by this step"],
  faulty: ["1", "shows the violation"],
  differing: ["1", "shows the difference from Raft"],
  snapshot: ["▪", "in a snapshot"],
  omitted: ["…", "too old for this page"],
};

/** @param {ShownState} state */
const kindBeforeLog = ({ has_snapshot = true }) => (has_snapshot ? "snapshot" : "omitted");

/** Return the legend of the logs. It has the rare kinds of cell only if the page can show them.
 * @param {Page} page */
export function cellLegend(page) {
  if (page.start[0]?.fields) return [];
  const steps = [...page.steps, ...(page.options ?? [])];
  const states = [...page.start, ...steps.map((step) => step.state)];
  const kinds = ["stored", "committed", "changed", "deleted", ...states.filter((state) => state.offset).map(kindBeforeLog)];
  if (steps.some((step) => step.committed_offset)) kinds.push("omitted");
  if (steps.some((step) => step.notes)) kinds.push("faulty");
  if (steps.some((step) => step.differences?.some(({ places }) => places.length))) kinds.push("differing");
  return Object.entries(CELLS).filter(([kind]) => kinds.includes(kind)).map(([kind, [text, meaning]]) =>
    el("li", {}, el("b", { class: ["entry", kind], style: `--term: ${colour(1)}`, "aria-hidden": true }, text), meaning));
}

/** @param {number} term */
const colour = (term) => `var(--t${term > 0 ? ((term - 1) % TERM_COLOURS) + 1 : 0})`;

/** Return the state of each process after some steps.
 * @param {Page} page @param {NarratedStep[]} steps */
function statesAfter(page, steps) {
  const states = [...page.start];
  for (const step of steps) states[step.lane] = step.state;
  return states;
}

/** Return whether the liveness test has begun after some steps. It may have no steps of its own.
 * @param {Page} page @param {NarratedStep[]} steps */
const isInLivenessTest = (page, steps) =>
  page.liveness_test_start !== null && (steps.length > page.liveness_test_start || steps.length === page.steps.length);

/** @param {NarratedStep} step */
const detailOf = ({ input, changes = [], effects = [] }) => [input, ...changes, ...effects].filter(Boolean).join("; ");

/** Show the state after some steps. The last one may be a preview.
 * @param {Page} page @param {NarratedStep[]} steps */
export function showState(page, steps, isPreview = false) {
  const step = steps.at(-1);
  const number = page.skipped + steps.length;
  const total = page.options || page.skipped ? "" : ` of ${page.steps.length}`;
  fill("position-text", isPreview ? "Preview" : number ? `After step ${number}${total}` : "At the start");
  fill("state",
    page.start[0]?.fields ? fieldTable(page, steps, "fields") : serverTable(page, steps),
    page.start[0]?.own && fieldTable(page, steps, "own"),
    step?.differences?.map(({ title, reason, text }) =>
      el("p", { class: "difference" }, el("b", {}, `≠ ${title}: `), reason, el("span", {}, text))),
    step?.actions && el("p", { id: "actions" },
      el("b", {}, step.differences ? "Apart from that, in Raft's specification: " : "In the specification: "), step.actions.join(", ")),
    step && el("p", { class: "detail" }, detailOf(step)),
    propertyList(page, steps),
    !isPreview && messageList(page, steps));
}

/** Mark a step as the current one, and tell screen readers.
 * @param {Page} page @param {number} count @param {boolean} canGoForward */
export function showPosition(page, count, canGoForward) {
  const row = document.getElementById(`step-${count}`);
  document.querySelector("[aria-current]")?.removeAttribute("aria-current");
  row?.setAttribute("aria-current", "step");
  byId("back").ariaDisabled = `${count + (page.options ? page.skipped : 0) === 0}`; // a button that is really disabled would lose the focus
  byId("forward").ariaDisabled = `${!canGoForward}`;
  document.querySelectorAll("#steps li").forEach((item, index) => item.classList.toggle("later", index >= count));
  const states = statesAfter(page, page.steps.slice(0, count));
  byId("lanes").querySelectorAll("b").forEach((name, lane) => name.classList.toggle("down", isDown(states[lane])));
  showState(page, page.steps.slice(0, count));
  fill("announcement", `${byId("position-text").textContent}. ${row?.querySelector(".text")?.textContent ?? ""}`);
}

/** @param {boolean} plays */
export function showPlaying(plays) {
  byId("play").ariaPressed = `${plays}`;
  fill("play", plays ? "Pause" : "Play");
}

/** @param {ShownState} state */
const isDown = ({ role }) => role === "down";

/** @param {ShownState} state */
const lastIndex = ({ log = [], offset = 0 }) => offset + log.length;

/** @param {unknown} old @param {unknown} now */
const compared = (old, now) =>
  (old === now ? `${now}` : [el("mark", {}, `${now}`), old !== undefined && el("small", {}, ` was ${old}`)]);

/** @param {Note[] | undefined} notes @param {number} lane @param {number} index */
const pointsAt = (notes, lane, index) =>
  notes?.some(({ places }) => places.some((place) => place[0] === lane && place[1] === index));

/** Return a table row for each process.
 * @param {Page} page @param {NarratedStep[]} steps @param {(old: ShownState, now: ShownState, lane: number) => Child} cells */
function processRows(page, steps, cells) {
  const [step, before] = [steps.at(-1), statesAfter(page, steps.slice(0, -1))];
  return statesAfter(page, steps).map((now, lane) => el("tr", { class: [step?.lane === lane && "moved", isDown(now) && "down"] },
    el("th", { scope: "row" }, page.lanes[lane], pointsAt(step?.notes, lane, 0) && el("span", { class: "bad" }, " ✗"),
      now.fields && isDown(now) && el("small", {}, "down")),
    cells(before[lane], now, lane)));
}

/** The fields of a user's model, or those that a variant of Raft has added.
 * @param {Page} page @param {NarratedStep[]} steps @param {"fields" | "own"} kind */
function fieldTable(page, steps, kind) {
  return el("table", { id: kind === "own" && "own-fields" }, el("tbody", {}, processRows(page, steps, (old, now) =>
    el("td", { class: "fields" }, el("dl", {}, Object.entries(now[kind] ?? {}).map(([name, value]) =>
      el("div", {}, el("dt", {}, name), el("dd", {}, compared(old[kind]?.[name], value)))))))));
}

/** @param {Page} page @param {NarratedStep[]} steps */
function serverTable(page, steps) {
  const step = steps.at(-1);
  const [wasCommitted, committed] = [steps.at(-2), step]
    .map((shown) => ({ role: "", term: 0, log: shown?.committed, offset: shown?.committed_offset, has_snapshot: false, commit: Infinity }));
  /** @type {ShownState[]} */
  const states = [...statesAfter(page, steps.slice(0, -1)), ...statesAfter(page, steps), committed];
  const last = Math.min(Math.max(...states.map(lastIndex)), step ? Math.max(lastIndex(step.state) + 3, MAX_ENTRIES) : Infinity);
  const indexes = Array.from({ length: Math.min(last, MAX_ENTRIES) }, (_, back) => last - back).reverse();
  /** @param {ShownState} old @param {ShownState} now @param {number} lane */
  const log = (old, now, lane) => el("td", { class: "log" },
    el("ol", {}, indexes.map((index) => entry(old, now, index,
      [pointsAt(step?.notes, lane, index) && "faulty", pointsAt(step?.differences, lane, index) && "differing"]))),
    lastIndex(now) > 0 && !indexes.includes(lastIndex(now)) && el("span", { class: "detail" }, `ends at ${lastIndex(now)}`));
  const numbers = last > 99 ? `entries ${indexes[0]} to ${last}` : el("ol", {}, indexes.map((n) => el("li", {}, `${n}`)));
  return el("table", { id: "servers", class: indexes.length > MAX_ENTRIES_BESIDE && "stacked" },
    el("thead", {}, el("tr", {},
      ["server", "role", "term", "vote"].map((text) => el("th", { scope: "col" }, text)),
      el("th", { scope: "col", class: "log", "aria-label": "log" }, "log", last > 0 && numbers))),
    el("tbody", {},
      processRows(page, steps, (old, now, lane) => [
        el("td", { class: "role" }, isDown(now) ? el("b", {}, "down") : compared(old.role, now.role),
          now.is_paused && el("b", {}, " paused"),
          !isDown(now) && isInLivenessTest(page, steps) && page.absent.includes(page.lanes[lane]) && el("b", {}, " cut off")),
        el("td", {}, compared(old.term, now.term)),
        el("td", {}, compared(old.vote ?? "–", now.vote ?? "–")),
        log(old, now, lane),
      ]),
      Boolean(committed.log?.length) &&
        el("tr", {}, el("th", { scope: "row", colspan: 4 }, "ever committed"), log(wasCommitted, committed, -1))));
}

/** @param {ShownState} old @param {ShownState} now @param {number} index @param {unknown[]} marks */
function entry(old, now, index, marks) {
  if (index <= (now.offset ?? 0)) {
    const kind = kindBeforeLog(now);
    const title = `entry ${index}: ${CELLS[kind][1]}`;
    return el("li", { class: ["entry", kind], title, "aria-label": title }, CELLS[kind][0]);
  }
  const [before, after] = [old, now].map(({ log = [], offset = 0 }) => log[index - offset - 1]);
  if (!before && !after) return null;
  const [wasCommitted, isCommitted] = [old, now].map(({ commit = 0 }) => index <= commit);
  const [term, command] = after ?? before;
  const isChanged = `${before}` !== `${after}` || wasCommitted !== isCommitted;
  const facts = [isCommitted && "committed", after ? isChanged && "changed" : "deleted", ...marks];
  const title = [`entry ${index} of term ${term || "?"}`, command, ...facts].filter(Boolean).join(", ");
  return el("li", { class: ["entry", ...facts], style: `--term: ${colour(term)}`, title, "aria-label": title },
    el("b", {}, `${term || "?"}`), el("span", {}, command));
}

/** A section that stays open or closed from step to step.
 * @param {string} id @param {Child} summary @param {Child[]} items */
function foldable(id, summary, items) {
  const details = el("details", { id, open: unfolded.has(id) }, el("summary", {}, summary), el("ul", {}, items));
  details.addEventListener("toggle", () => (details.hasAttribute("open") ? unfolded.add(id) : unfolded.delete(id)));
  return items.length > 0 && details;
}

/** @param {Page} page @param {NarratedStep[]} steps */
function propertyList(page, steps) {
  const properties = Object.entries(page.properties).map(([name, title]) =>
    ({ name, title, step: 1 + steps.findIndex(({ notes = [] }) => notes.some((note) => note.property === name)) }));
  const isAtEnd = steps.length === page.steps.length;
  const isViolated = (/** @type {string} */ name) => name === page.violated && isAtEnd;
  const broken = properties.filter(({ name, step }) => step || isViolated(name)).map(({ name }) => name);
  /** @param {string} [name] */
  const exceptions = (name) => {
    const numbers = steps.flatMap(({ differences = [] }, index) =>
      (differences.some(({ property }) => property === (name ?? property)) ? [page.skipped + index + 1] : []));
    if (numbers.length > 1) return `, apart from ${numbers.length} steps (≠)`;
    return numbers.length ? `, apart from step ${numbers[0]} (≠)` : page.skipped && page.design ? ", apart from any earlier step with ≠" : "";
  };
  const summary = broken.length
    ? el("span", { class: "bad" }, `✗ Violated: ${broken.join(", ")}`)
    : page.violated ? `${page.violated} is violated by the whole behaviour`
    : `✓ ${properties.length} ${properties.length === 1 ? "property holds" : "properties hold"} so far${exceptions()}`;
  return foldable("properties", summary, properties.map(({ name, title, step }) =>
    el("li", { title, class: broken.includes(name) && "bad" },
      step ? `✗ ${name}, in step ${page.skipped + step}` : `${isViolated(name) ? "✗" : name === page.violated ? "?" : "✓"} ${name}${exceptions(name)}`)));
}

/** The messages that have not arrived: those in flight, and those that the liveness test has lost.
 * @param {Page} page @param {NarratedStep[]} steps */
function messageList(page, steps) {
  const arrived = new Set(steps.map((step) => step.message));
  const waiting = page.in_flight?.map((number) => page.messages[number])
    ?? page.messages.filter(({ sent }, number) => sent <= steps.length && !arrived.has(number));
  /** @param {ShownMessage} message */
  const isLost = ({ sent, to }) =>
    isInLivenessTest(page, steps) &&
    (sent <= (page.liveness_test_start ?? 0) || page.absent.includes(page.lanes[to]));
  return [
    messageGroup(page, "messages", "in flight", waiting.filter((message) => !isLost(message))),
    messageGroup(page, "lost-messages", "lost", waiting.filter(isLost)),
  ];
}

/** A list of messages, newest first. A broadcast is one line.
 * Different messages can have the same text, so each line names the step that sent it.
 * @param {Page} page @param {string} id @param {string} fate @param {ShownMessage[]} messages */
function messageGroup(page, id, fate, messages) {
  /** @param {number} sent */
  const when = (sent) => (sent ? `in step ${page.skipped + sent}` : page.skipped ? "earlier" : "at the start");
  const lines = [...Map.groupBy(messages, ({ sent, source, text }) => `${sent} ${source} ${text}`).values()].reverse();
  return foldable(id, `${messages.length} ${messages.length === 1 ? "message" : "messages"} ${fate}`,
    lines.map((group) => el("li", {},
      el("b", {}, `${page.lanes[group[0].source]} → ${group.map(({ to }) => page.lanes[to]).join(", ")}`),
      el("span", {}, `${group[0].text}, sent ${when(group[0].sent)}`))));
}
