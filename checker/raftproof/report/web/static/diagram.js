// The sequence diagram. Each step is a row that draws itself, so wrapping, zoom and print need no measuring.
// One thing happens in a row: an arrow is horizontal, in the row of its delivery.

const SVG_TAGS = ["svg", "path", "line", "circle", "rect", "text"];
const CENTRE = 13; // pixels from the top of a row to its symbol
const SLOTS = 2; // tracks on each side of a lane

/** Create an element. Texts become text nodes, never markup.
 * @param {string} tag @param {Record<string, unknown>} attributes @param {Child[]} children */
export function el(tag, attributes = {}, ...children) {
  const node = document.createElementNS(`http://www.w3.org/${SVG_TAGS.includes(tag) ? "2000/svg" : "1999/xhtml"}`, tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value === undefined || value === false) continue;
    node.setAttribute(name, Array.isArray(value) ? value.filter(Boolean).join(" ") : String(value));
  }
  node.append(...flat(children));
  return /** @type {HTMLElement} */ (node);
}

/** @type {(child: Child) => (Node | string)[]} */
const flat = (child) => (Array.isArray(child) ? child.flatMap(flat) : child ? [child] : []);

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} id @param {Child[]} children */
export const fill = (id, ...children) => byId(id).replaceChildren(...flat(children));

/** Steps that are only possible have weaker colours. Opacity would show where rows overlap.
 * @param {string} name */
const shade = (name) => `color-mix(in srgb, var(--${name}) var(--strength, 100%), var(--paper))`;

/** @param {number} term */
export const colour = (term) => shade(`t${term > 0 ? ((term - 1) % 5) + 1 : 0}`);

/** Return the state of each process after some steps.
 * @param {Page} page @param {PageStep[]} steps */
export function statesAfter(page, steps) {
  const states = [...page.start];
  for (const step of steps) states[step.lane] = step.state;
  return states;
}

export class Diagram {
  /** `more` are rows after the steps: possible steps, or null for a heading.
   * @param {Page} page @param {(PageStep | null)[]} more */
  constructor(page, more = []) {
    const width = byId("diagram").clientWidth;
    this.page = page;
    this.rows = [...page.steps, ...more];
    this.pitch = Math.floor(Math.max(12, Math.min(width < 500 ? 30 : 60, (0.4 * width) / page.lanes.length)));
    /** @type {Map<string, Track>} */
    this.tracks = new Map();
    this.placeTracks();
  }

  /** All messages that one step sends to one side share a track.
   * @param {Arrow} message */
  trackOf({ source, to, sent, term }) {
    const side = Math.sign(to - source) || 1;
    const key = `${sent} ${source} ${side}`;
    const track = this.tracks.get(key) ?? { lane: source, side, sent, until: 0, term, slot: 0 };
    this.tracks.set(key, track);
    return track;
  }

  /** The shortest tracks get the slots. The other messages are plain arrows. */
  placeTracks() {
    this.rows.forEach((step, index) => {
      if (step?.message !== undefined) this.trackOf(this.page.messages[step.message]).until = index + 1;
    });
    const tracks = [...this.tracks.values()].sort((a, b) => a.until - a.sent - (b.until - b.sent));
    tracks.forEach((track, index) => {
      const beside = tracks.slice(0, index).filter(({ lane, side }) => lane === track.lane && side === track.side);
      const overlapping = beside.filter(({ sent, until }) => until > track.sent && track.until > sent);
      while (overlapping.some(({ slot }) => slot === track.slot)) track.slot++;
    });
  }

  /** @param {number} lane */
  x(lane) {
    return (lane + 0.5) * this.pitch;
  }

  /** @param {Track} track */
  trackX({ lane, side, slot }) {
    return this.x(lane) + side * (this.pitch > 40 ? 10 + 5 * slot : 7 + 3 * slot);
  }

  /** Draw the title, the lanes' names, the steps that were taken, and the footer.
   * @param {(count: number) => string} linkTo returns the link to the state after some steps */
  draw(linkTo) {
    const { title, paragraphs, lanes, steps, footer, skipped } = this.page;
    /** @param {string} text */
    const linked = (text) => text.split(/(\bstep \d+)/i)
      .map((part, index) => (index % 2 ? el("a", { href: linkTo(Number(part.slice(5)) - skipped) }, part) : part));
    document.title = `${title} · raftproof`;
    byId("diagram").style.setProperty("--lanes", `${this.pitch * lanes.length}px`);
    byId("diagram").style.setProperty("--digits", `${Math.max(2, String(skipped + steps.length).length)}`);
    fill("verdict", el("h1", {}, linked(title)), paragraphs.map((text) => el("p", {}, linked(text))));
    byId("lanes").classList.toggle("upright", lanes.some((name) => 9 * name.length > this.pitch));
    fill("lanes", el("span"), el("span", {}, lanes.map((name) => el("b", { title: name }, name))));
    fill("steps", steps.map((step, index) =>
      el("li", {}, this.row("a", { href: linkTo(index + 1), id: `step-${index + 1}` }, step, index + 1))));
    fill("footer", footer.includes("\n") ? el("details", {}, el("summary", {}, "The full report"), footer) : footer);
  }

  /** Return row `number`, counted from 1: its number, its drawing and its sentence.
   * @param {string} tag @param {Record<string, unknown>} attributes @param {PageStep} step @param {number} number */
  row(tag, attributes, step, number) {
    const isTaken = number <= this.page.steps.length;
    const notes = step.notes ?? [];
    const classes = ["row", isTaken ? step.is_key && "key" : "possible", isTaken && notes.length > 0 && "broken"];
    return el(tag, { ...attributes, class: classes },
      el("span", { class: "number", "aria-hidden": !isTaken }, isTaken ? `${this.page.skipped + number}` : "+"),
      this.drawing(number),
      el("span", { class: "text" }, `${this.page.lanes[step.lane]} ${step.text} `, notes.map(({ title, text }) =>
        el("span", { class: "note" }, el("strong", { class: "bad" }, `✗ ${title}${isTaken && text ? ":" : ""} `), isTaken && text))));
  }

  /** @param {number} number */
  drawing(number) {
    const { page } = this;
    const step = this.rows[number - 1];
    const [before, after] = [number - 1, number].map((count) => statesAfter(page, page.steps.slice(0, count)));
    const lanes = before.map((state, lane) => (state === after[lane]
      ? laneLine(this.x(lane), state, 0, "100%")
      : [laneLine(this.x(lane), state, 0, CENTRE), laneLine(this.x(lane), after[lane], CENTRE, "100%")]));
    const tracks = [...this.tracks.values()].map((track) => this.trackLines(track, number));
    const arrow = step?.message !== undefined && this.arrow(page.messages[step.message], step.kind === "loss");
    const picture = el("svg", {}, lanes, tracks, arrow, step && symbol(step, this.x(step.lane)));
    return el("span", { class: "drawing", "aria-hidden": true }, picture);
  }

  /** @param {Track} track @param {number} number */
  trackLines(track, number) {
    if (track.slot >= SLOTS || number < track.sent || number >= track.until) return [];
    const [x, bend, begins] = [this.trackX(track), 4 * track.side, number === track.sent];
    const style = { class: "message", stroke: colour(track.term) };
    return [
      begins && el("path", { ...style, d: `M${this.x(track.lane)} ${CENTRE}H${x - bend}q${bend} 0 ${bend} 4` }),
      el("line", { ...style, x1: x, x2: x, y1: begins ? CENTRE + 4 : 0, y2: "100%" }),
    ];
  }

  /** @param {Arrow} message @param {boolean} isLost */
  arrow(message, isLost) {
    const track = this.trackOf(message);
    const [direction, stroke] = [Math.sign(message.to - message.source) || -1, colour(message.term)];
    const end = this.x(message.to) - direction * (isLost ? this.pitch / 3 : 5);
    const start = track.slot < SLOTS
      ? `M${this.trackX(track)} 0V${CENTRE - 4}q0 4 ${4 * direction} 4`
      : `M${this.x(message.source)} ${CENTRE}`;
    return [
      el("path", { class: "message", stroke, d: `${start}H${end}` }),
      isLost ? cross(end) : el("path", { fill: stroke, d: `M${end} ${CENTRE}l${-7 * direction} -4v8z` }),
    ];
  }
}

/** @param {number} x @param {Picture} state @param {number} y1 @param {number | string} y2 */
const laneLine = (x, state, y1, y2) =>
  el("line", { class: ["lane", state.role], x1: x, x2: x, y1, y2, stroke: colour(state.term) });

/** @param {number} x */
const cross = (x) => el("path", { class: "lane", stroke: shade("ink"), d: `M${x - 5} ${CENTRE - 5}l10 10m0 -10l-10 10` });

/** @param {PageStep} step @param {number} x */
function symbol({ kind, badge, state }, x) {
  const square = { x: x - 9, y: CENTRE - 9, width: 18, height: 18, rx: 3 };
  const [circle, tint] = [{ cx: x, cy: CENTRE }, colour(state.term)];
  if (badge !== undefined) return [el("rect", { ...square, fill: tint }), el("text", { x, y: CENTRE + 4 }, `${badge}`)];
  if (kind === "crash") return [el("rect", { ...square, fill: "var(--paper)" }), cross(x)];
  if (kind === "receive") return el("circle", { ...circle, r: 3.5, fill: tint });
  return kind === "input" && el("circle", { ...circle, r: 4.5, class: "lane", fill: "var(--paper)", stroke: tint });
}

/** Call a function when one of some keys is pressed, except in a text field.
 * @param {Record<string, () => unknown>} actions */
export function onKeys(actions) {
  addEventListener("keydown", (event) => {
    const isOwn = event.target instanceof HTMLInputElement || event.target === byId("panel");
    if (isOwn || event.ctrlKey || event.metaKey || event.altKey || !(event.key in actions)) return;
    event.preventDefault();
    actions[event.key]();
  });
}

/** Call a function when the width changes. On a phone, the height changes with every scroll.
 * @param {() => void} redraw */
export function onNewWidth(redraw) {
  let width = innerWidth;
  addEventListener("resize", () => {
    if (width !== innerWidth) redraw();
    width = innerWidth;
  });
}
