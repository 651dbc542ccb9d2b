"""Draw the counterexample of the README, from the file that `raftproof check --save` writes.

`python docs/images/draw.py FILE.json` writes counterexample-light.svg and counterexample-dark.svg. It knows only the
kinds of steps that this counterexample has. A test checks that they are up to date.
"""

import json
import re
import sys
from pathlib import Path
from typing import Any

WIDTH, LANE, ROW, TOP, TEXT = 530, 56, 32, 38, 178
FONT = "-apple-system,BlinkMacSystemFont,'Segoe UI','Noto Sans',Inter,Helvetica,Arial,sans-serif"
THEMES: dict[str, dict[str, Any]] = {
    "light": {"text": "#1f2328", "weak": "#59636e", "line": "#d1d9e0", "wrong": "#c21c1c", "inverse": "#ffffff"},
    "dark": {"text": "#f0f6fc", "weak": "#9198a1", "line": "#3d444d", "wrong": "#ff8078", "inverse": "#0d1117"},
}
TERMS = {"light": ["", "#1f4fd1", "#a85400"], "dark": ["", "#79a8ff", "#f0a04b"]}
"""The colour of each term; no election was won in term 0."""


def main() -> None:
    """Write the picture for both themes."""
    found = json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))
    for theme in THEMES:
        Path(__file__).with_name(f"counterexample-{theme}.svg").write_text(draw(found, theme), encoding="utf-8")


def draw(found: dict[str, Any], theme: str) -> str:
    """Return the picture of a saved counterexample as SVG."""
    colours = THEMES[theme] | {"terms": TERMS[theme]}
    terms, servers = colours["terms"], range(found["bounds"]["servers"])
    lane = [28 + LANE * server for server in servers]
    start: dict[str, Any] = {"term": 0, "role": "follower", "log": [], "commit": 0, "row": TOP}
    before = [start for _ in servers]
    lines, shapes, texts = [], [], []
    y = TOP
    for number, event in enumerate(found["events"], 1):
        server, y = event["pid"], y + ROW
        old, new = before[server], state_after(before[server], event["changes"])
        message = event["input"].get("message")
        sender = event["input"].get("sender")
        lines.append(segment(lane[server], old, y, colours))
        if message:  # each message of this counterexample was sent in the last step of its sender
            assert before[sender]["term"] == message["term"]
            lines.append(arrow(lane[sender], before[sender]["row"], lane[server], y, message["term"], colours))
        sentence, wrong = describe(event, old, new, before)
        elected = new["role"] == "leader" != old["role"]
        key = elected or new["commit"] > old["commit"] or wrong
        colour = terms[new["term"]]
        if elected:
            shapes.append(f'<rect x="{lane[server] - 11}" y="{y - 11}" width="22" height="22" rx="4" fill="{colour}"/>')
            shapes.append(text(lane[server], y + 5, str(new["term"]), colours["inverse"], "middle", bold=True))
        else:
            shapes.append(f'<circle cx="{lane[server]}" cy="{y}" r="5" fill="{colour}"/>')
        texts.append(text(TEXT, y + 5, str(number), colours["weak"], "end"))
        texts.append(text(TEXT + 14, y + 5, sentence, colours["text" if key else "weak"], bold=bool(key)))
        before[server] = new | {"row": y}
        if wrong:
            y += 21
            texts.append(text(TEXT + 14, y + 5, f"✗ {wrong}", colours["wrong"], bold=True))
    y += ROW
    lines += [segment(lane[server], before[server], y, colours) for server in servers]
    y += 24
    shapes += [entry(lane[server], y, before[server], colours) for server in servers]
    texts.append(text(TEXT + 14, y - 3, "The logs at the end. Filled: committed.", colours["weak"]))
    texts.append(text(TEXT + 14, y + 17, "The number is the term of the entry.", colours["weak"]))
    heads = [text(x, 24, f"s{server}", colours["text"], "middle", bold=True) for server, x in enumerate(lane)]
    arrows = [
        f'<marker id="t{term}" viewBox="0 0 8 8" refX="6" refY="4" markerWidth="8" markerHeight="8" orient="auto" '
        f'markerUnits="userSpaceOnUse"><path d="M0 0L8 4L0 8z" fill="{colour}"/></marker>'
        for term, colour in enumerate(terms)
        if colour
    ]
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + 30}" viewBox="0 0 {WIDTH} {y + 30}" '
            f'font-family="{FONT}" font-size="16" fill="none" role="img">',
            f"<title>{found['property']} is violated after {len(found['events'])} steps</title>",
            f"<defs>{''.join(arrows)}</defs>",
            *heads,
            *lines,
            *shapes,
            *texts,
            "</svg>\n",
        ]
    )


def state_after(old: dict[str, Any], changes: list[str]) -> dict[str, Any]:
    """Return a server's state after the changes that the checker reports, such as "current_term: 0 → 1"."""
    changed = dict(change.split(": ", 1) for change in changes)
    now = {name: value.split(" → ")[1] for name, value in changed.items()}
    return {
        "term": int(now.get("current_term", old["term"])),
        "role": now.get("role", old["role"]),
        "log": [int(term) for term in re.findall(r"(\d+):", now["log"])] if "log" in now else old["log"],
        "commit": int(now.get("commit_index", old["commit"])),
        "row": old["row"],
    }


def describe(
    event: dict[str, Any], old: dict[str, Any], new: dict[str, Any], before: list[dict[str, Any]]
) -> tuple[str, str]:
    """Return a step as a sentence, and what is wrong with it."""
    name, sender = f"s{event['pid']}", event["input"].get("sender")
    match event["input"].get("message", event["input"])["type"]:
        case "ElectionTimeout":
            return f"{name} starts an election for term {new['term']}", ""
        case "RequestVote":
            behind = end_of(before[sender]["log"]) < end_of(old["log"])
            return f"{name} votes for s{sender}", f"Raft forbids this: {name} has a newer log." if behind else ""
        case "RequestVoteResponse" if new["role"] == "leader":
            committed = max((server["log"][: server["commit"]] for server in before), key=len)
            wrong = "" if new["log"][: len(committed)] == committed else "It does not have the committed entry."
            return f"{name} becomes leader of term {new['term']}", wrong
        case "AppendEntries" if len(new["log"]) > len(old["log"]):
            return f"{name} stores entry {len(new['log'])}", ""
        case "AppendEntriesResponse" if new["commit"] > old["commit"]:
            return f"{name} commits entry {new['commit']}: a majority has it", ""
    raise ValueError(f"no sentence for {event['text']}")


def end_of(log: list[int]) -> tuple[int, int]:
    """Return by what logs are compared in elections (section 5.4.1)."""
    return (log[-1] if log else 0, len(log))


def segment(x: int, server: dict[str, Any], y: int, colours: dict[str, Any]) -> str:
    """Return a server's lane from its last step to this one: wide for a leader, dashed for a candidate."""
    colour = colours["terms"][server["term"]] or colours["line"]
    width = 9 if server["role"] == "leader" else 3
    dashes = ' stroke-dasharray="3 4"' if server["role"] == "candidate" else ""
    return f'<path d="M{x} {server["row"]}V{y}" stroke="{colour}" stroke-width="{width}"{dashes}/>'


def arrow(x: int, y: int, to_x: int, to_y: int, term: int, colours: dict[str, Any]) -> str:
    """Return a message from the step that sent it to the step that received it."""
    side = 1 if to_x > x else -1
    line = f"M{x + 9 * side} {y + 5}L{to_x - 14 * side} {to_y - 3}"
    return f'<path d="{line}" stroke="{colours["terms"][term]}" stroke-width="1.6" marker-end="url(#t{term})"/>'


def entry(x: int, y: int, server: dict[str, Any], colours: dict[str, Any]) -> str:
    """Return a server's log of one entry as a square."""
    (term,) = server["log"]
    colour = colours["terms"][term]
    fill = colour if server["commit"] else "none"
    place = f'x="{x - 14}" y="{y - 14}" width="28" height="28" rx="3"'
    return f'<rect {place} stroke="{colour}" stroke-width="2" fill="{fill}"/>' + text(
        x, y + 6, str(term), colours["inverse"] if server["commit"] else colour, "middle", bold=True
    )


def text(x: int, y: int, words: str, colour: str, anchor: str = "start", bold: bool = False) -> str:
    """Return a line of text."""
    weight = ' font-weight="600"' if bold else ""
    return f'<text x="{x}" y="{y}" fill="{colour}" text-anchor="{anchor}"{weight}>{words}</text>'


if __name__ == "__main__":
    main()
