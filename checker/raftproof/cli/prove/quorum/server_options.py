"""The options --servers and --zones, whose values are names, numbers or files, and the names in --down."""

import os
import re
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from raftproof.cli.prove.quorum.inventory import Inventory
from raftproof.cli.prove.quorum.member_and_node_lists import REGION_LABEL, USAGE, ZONE_LABEL, ClusterDocuments
from raftproof.common.errors import UsageError
from raftproof.common.line_reader import read_text, text_of
from raftproof.common.wording import listed, printable
from raftproof.proving.quorum.deployments import MAX_SERVERS, read_zones, zones_in
from raftproof.proving.quorum.domain_hierarchy import Zones, read_loss

ONE_ZONE = "all"
"""The name of a placeholder zone that holds all servers while the options of a deployment without zones are parsed."""

FILE_NAME = re.compile(r"-|[./~].*|.*\.(?:(?:nd)?json\w?|jsn|ya?ml|txt|log|out|csv|gz|bak)", re.IGNORECASE)


def names_in(text: str) -> list[str]:
    return [name.strip() for name in re.split("[,+]", text)]


def in_one_zone(option: str, text: str, earlier: Zones) -> Zones:
    try:
        return read_zones(f"{ONE_ZONE}={'+'.join(names_in(text))}", earlier)
    except UsageError:
        expected = f"a number of servers from 1 to {MAX_SERVERS}, or names such as a,b,c"
        raise UsageError(f"invalid {option} {text!r}: expected {expected}") from None


def is_file_name(text: str) -> bool:
    """Return whether a value names a file. The file need not exist, so that a typo does not become a server."""
    if FILE_NAME.fullmatch(text) or (os.path.isfile(text) and not text.isdigit()):
        return True
    return "/" in text and not re.search("=|://", text)


def parse_down(values: Iterable[str]) -> list[str]:
    names = [name for text in values for name in names_in(text)]
    if file := next(filter(FILE_NAME.fullmatch, names), None):
        raise UsageError(f"invalid --down {file!r}: expected the names of failed servers, as in --down a,b, not a file")
    return names


def read_input(file: str) -> tuple[str, str]:
    """Return the name that errors use for a file, and the file's text.

    Invalid bytes are tolerated, because they occur in the annotations of nodes, and no valid name has any.
    """
    if file != "-":
        return file, read_text(Path(file), tolerates_invalid_bytes=True)
    if sys.stdin is None or sys.stdin.isatty():
        raise UsageError(f"nothing is piped to standard input. {USAGE}")
    return "standard input", text_of("stdin", sys.stdin.buffer, tolerates_invalid_bytes=True)


def read_sources(options: Mapping[str, Any]) -> dict[str, Any]:
    """Read the files that the options name, and parse the placement of the servers.

    Returns:
        The options, in which either "servers" or "zones" is now a `Zones`. Files add to "learner", and set "members",
        "notes", "conditions" and "unknown_zone". The new names in --replace are moved to "successors".

    Raises:
        UsageError: A value or a file is invalid.
    """
    files: list[str] = []
    typed: dict[str, list[str]] = {"servers": [], "zones": []}
    for option, items in typed.items():
        for text in options.get(option, ()):
            for item in [text] if os.path.isfile(text) else text.split(","):
                (files if is_file_name(item) else items).append(item)
    if is_file_name(options.get("to", "")):
        raise UsageError(f"invalid --to {options['to']!r}: expected numbers or names of servers, not a file")
    if typed["servers"] and typed["zones"]:
        raise UsageError("--servers cannot be combined with --zones, which has the servers of each zone")
    parsed = {name: value for name, value in options.items() if name not in typed}
    parsed["down"] = parse_down(options.get("down", ()))
    if typed["servers"]:
        parsed["servers"] = in_one_zone("--servers", ",".join(typed["servers"]), {})
    if typed["zones"]:
        parsed["zones"] = zones_in(",".join(typed["zones"]), {})
    replacements = [text.partition("=") for text in options.get("replace", ())]
    if replacements:
        parsed["replace"] = [old for old, _, _ in replacements]
    parsed["successors"] = {old: new for old, _, new in replacements if new}
    if files:
        add_inventory(parsed, ClusterDocuments(dict(map(read_input, dict.fromkeys(files)))))
    return parsed


def add_inventory(options: dict[str, Any], documents: ClusterDocuments) -> None:
    """Fill in `options` with the servers and zones from the member list and node list that the user passed."""
    names = options.pop("servers", {}).get(ONE_ZONE, ())
    given_zones = options.pop("zones", {})
    if names and documents.listing.members:
        raise UsageError("invalid --servers: expected either a member list or names, not both")
    inventory = Inventory(documents, names)
    servers = inventory.servers
    zones = inventory.place_servers(given_zones)
    if len(zones) > 1 and options.get("to", "").isdigit():
        example = ",".join(f"{zone}={len(members)}" for zone, members in zones.items())
        raise UsageError(f"invalid --to {options['to']}: expected the servers of each zone, such as {example}")
    options["zones" if zones else "servers"] = zones or {ONE_ZONE: [server.name for server in servers]}

    def resolve(name: str) -> str:
        is_domain = any(f"{zone}/".startswith(f"{name}/") for zone in zones)
        return name if is_domain or not (server := inventory.find(name)) else server.name

    for option in options.keys() & {"down", "learner", "witness", "replace", "promote"}:
        options[option] = list(map(resolve, options[option]))
    options["successors"] = {resolve(old): new for old, new in options["successors"].items()}
    for old, new in options["successors"].items():
        inventory.require_same_zone(old, new)
    if "to" in options:
        options["to"] = re.sub(
            r"[^\s,+=]+", lambda word: word[0] if word[0].isdigit() else resolve(word[0]), options["to"]
        )
    learners = [server.name for server in servers if server.is_learner]
    options["learner"] = list(dict.fromkeys([*options.get("learner", ()), *learners]))
    down = [server for name in options["down"] for server in servers_at(name, zones)]
    inventory.require_running(down)
    if documents.nodes:
        require_labels(options, zones)
    if unplaced := [name for name in zones.get(inventory.unknown_zone or "", ()) if name not in down + learners]:
        remedy = f"add the label {ZONE_LABEL} to the node, or add --zones ZONE={unplaced[0]}"
        raise UsageError(f"the zone of {listed(unplaced)} is unknown: {remedy}")
    options["members"] = {server.name: server.member for server in servers if server.member}
    options["notes"] = list(map(printable, inventory.notes()))
    options["conditions"] = tuple(inventory.find_conditions(down))
    options["unknown_zone"] = inventory.unknown_zone
    options["no_joint"] = True  # these files describe etcd, whose API changes one member at a time


def servers_at(name: str, zones: Zones) -> list[str]:
    """Return the servers in the zone or region called `name`. If there is none, treat `name` as a server's name."""
    return [server for zone in zones if f"{zone}/".startswith(f"{name}/") for server in zones[zone]] or [name]


def require_labels(options: Mapping[str, Any], zones: Zones) -> None:
    """Raise UsageError if the options ask about zones or regions that the labels of the nodes do not provide."""
    losses = [read_loss(text) for text in options.get("survive", ())]
    if any(loss.regions for loss in losses) and not any("/" in zone for zone in zones):
        raise UsageError(
            f"the servers have no regions: expected the labels {ZONE_LABEL} and {REGION_LABEL} on their nodes, with at "
            "least two different regions"
        )
    if not zones and (any(loss.zones for loss in losses) or "zone_failure" in options):
        raise UsageError(
            f"the servers have no zones, because their nodes lack the label {ZONE_LABEL}: add that label, or name the "
            "zones, as in --zones east=a+b,west=c"
        )
