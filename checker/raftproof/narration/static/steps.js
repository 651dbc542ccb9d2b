// The verdict and the list of steps. A row has a number, room for the lanes, and a sentence.
// The drawing comes from Python, as SVG with no text of the user in it. CSS stretches it over the rows.
import { byId, el, fill } from "./elements.js";
import { cellLegend } from "./panel.js";

// ?theme=light or ?theme=dark overrides the system's setting, for a page that is embedded in another.
const theme = new URLSearchParams(location.search).get("theme");
if (theme === "light" || theme === "dark") document.documentElement.style.colorScheme = theme;

const MAX_NAME_CHARACTERS = 24; // of all lanes together; longer names are written from top to bottom

/** @typedef {(count: number) => string} LinkTo returns the link to the state after some steps */

/** Return a text in which each "step 3" is a link.
 * @param {Page} page @param {LinkTo} linkTo @param {string} text */
const withLinks = (page, linkTo, text) => text.split(/(\bstep \d+)/i)
  .map((part, index) => (index % 2 ? el("a", { href: linkTo(Number(part.slice(5)) - page.skipped) }, part) : part));

/** Show the title of a behaviour, and the paragraphs that explain it.
 * @param {Page} page @param {LinkTo} linkTo */
export function showVerdict(page, linkTo) {
  const { title, explanation, cause, remarks } = page;
  const causes = [cause?.text ? `Cause: ${cause.text}` : "", ...(cause?.changed_rules ?? [])];
  const paragraphs = [explanation, ...causes, ...remarks].filter(Boolean);
  document.title = `${title} · raftproof`;
  fill("verdict", el("h1", {}, withLinks(page, linkTo, title)),
    paragraphs.map((text) => el("p", {}, withLinks(page, linkTo, text))));
  if (page.design && byId("design").hidden) showDesign(page.design); // only once, so that its list stays open
}

/** Show the terms on which a variant of Raft is judged.
 * @param {ShownDesign} design */
function showDesign({ name, terms, waivers }) {
  const waived = Object.entries(waivers);
  byId("design").hidden = false;
  fill("design",
    el("p", {}, el("b", {}, name), ` ${terms}`),
    waived.length > 0 && el("details", {},
      el("summary", {}, `It has ${waived.length} ${waived.length === 1 ? "waiver" : "waivers"}. A step that needs a waiver is marked with ≠.`),
      el("ul", {}, waived.map(([check, reason]) => el("li", {}, el("b", {}, check), `: ${reason}`)))));
}

/** Show the names of the lanes, the steps that were taken, and the footer.
 * @param {Page} page @param {LinkTo} linkTo */
export function showSteps(page, linkTo) {
  const { lanes, steps, footer, skipped } = page;
  byId("diagram").style.setProperty("--lane-count", `${lanes.length}`);
  byId("diagram").style.setProperty("--digits", `${Math.max(2, String(skipped + steps.length).length)}`);
  byId("lanes").classList.toggle("upright", lanes.some((name) => name.length * lanes.length > MAX_NAME_CHARACTERS));
  fill("lanes", el("span"), el("span", {}, lanes.map((name) => el("b", { title: name }, name))));
  fill("steps", steps.map((step, index) => el("li", { class: step.repeats && "repeats" },
    takenRow(page, step, index + 1, linkTo(index + 1)))));
  byId("diagram").classList.toggle("violated", Boolean(page.violated));
  fill("stuck-run", page.stuck_run.map((line) => {
    const text = line.trimStart();
    const classes = [text === line && "section", text.startsWith("- ") && "item"];
    const style = `margin-left: ${line.length - text.length}ch`;
    return el("p", { class: classes, style }, withLinks(page, linkTo, text.replace(/^- /, "")));
  }));
  fill("legend", page.legend.map(([meaning, markup]) => {
    const symbol = el("span", { "aria-hidden": true });
    symbol.innerHTML = `<svg>${markup}</svg>`;
    return el("li", {}, symbol, meaning);
  }), !page.start[0]?.fields && el("li", {}, "Each term has its own colour."));
  fill("cell-legend", cellLegend(page));
  byId("drawing").innerHTML = page.drawing;
  fill("footer", footer.includes("\n") ? el("details", {}, el("summary", {}, "Full report"), footer) : footer);
}

/** @param {Page} page @param {NarratedStep} step */
export const sentenceOf = (page, step) =>
  `${page.lanes[step.lane].replace(/^\d+$/, "server $&")} ${step.text}`.trimStart();

/** With shared variables, the name of an action does not tell its steps apart.
 * @param {Page} page @param {NarratedStep} step */
const changesOf = (page, { changes = [] }) => !page.lanes[0] && el("span", { class: "detail" }, changes.join("; "));

/** @param {Page} page @param {NarratedStep} step @param {number} number @param {string} href */
function takenRow(page, step, number, href) {
  const notes = step.notes ?? [];
  return el("a", { href, id: `step-${number}`, class: ["row", step.is_key && "key", step.differences && "differs", notes.length > 0 && "broken"] },
    el("span", { class: "number" }, `${page.skipped + number}`),
    el("span"),
    el("span", { class: "text" }, step.heading && el("b", { class: "heading" }, `${step.repeats ? "↻ " : ""}${step.heading}`),
      `${sentenceOf(page, step)} `, changesOf(page, step),
      (step.differences ?? []).map(({ title, reason }) => el("span", { class: "note waived" }, el("b", {}, `≠ ${title}: `), reason)),
      notes.map(({ title, text }) =>
        el("span", { class: "note" }, el("strong", { class: "bad" }, `✗ ${title}${text ? ":" : ""} `), text))));
}

/** Return the button of a step that could be next.
 * @param {Page} page @param {NextStep} step */
export function possibleRow(page, step) {
  return el("button", { class: "row possible", "data-id": step.id },
    el("span", { class: "number", "aria-hidden": true }, "+"),
    possibleDrawing(page, step),
    el("span", { class: "text" }, `${sentenceOf(page, step)} `, changesOf(page, step),
      (step.differences ?? []).map(({ title }) => el("small", {}, `≠ ${title}`)),
      (step.notes ?? []).map(({ title }) => el("strong", { class: "bad" }, `✗ ${title} `))));
}

/** Return the lanes of a row below the last step.
 * @param {Page} page @param {NextStep} [step] */
export function possibleDrawing(page, step) {
  const cell = el("span", { class: "drawing", "aria-hidden": true });
  cell.innerHTML = `<svg class="idle">${page.idle_lanes}</svg><svg class="option">${step?.drawing ?? ""}</svg>`;
  return cell;
}
