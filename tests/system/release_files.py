"""Inspect the wheels and sdists in dist/, and the requirements of the clone: `make release` runs this script."""

import re
import subprocess
import sys
import tarfile
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory
from zipfile import ZipFile

from raftproof.common.version import __version__
from raftproof.kit.projects import KITS, TEMPLATES, find_sources

ROOT = Path(__file__).resolve().parents[2]

PROJECTS = {"raftspec": ROOT / "spec", "raftimpl": ROOT / "impl", "raftproof": ROOT, "raftserver": ROOT / "server"}
SIBLINGS = {
    "raftspec": [],
    "raftimpl": ["raftspec"],
    "raftproof": ["raftimpl", "raftspec"],
    "raftserver": ["raftimpl", "raftspec", "raftproof"],
}


def read_wheel(directory: Path, name: str) -> tuple[list[str], str]:
    """Return the file names and the metadata of a distribution's wheel."""
    with ZipFile(directory / f"{name}-{__version__}-py3-none-any.whl") as wheel:
        return wheel.namelist(), wheel.read(f"{name}-{__version__}.dist-info/METADATA").decode()


def required_siblings(metadata: str) -> list[str]:
    """Return the requirements on our own distributions, without the marker of an extra."""
    return re.findall(r"^Requires-Dist:(raft[^;\n]*)", metadata.replace(" ", ""), re.MULTILINE)


def check_release_files(name: str) -> None:
    stem = f"{name}-{__version__}"
    files, wheel_metadata = read_wheel(ROOT / "dist", name)
    directories = Counter(file.partition("/")[0] for file in files)
    assert directories.keys() == {name, f"{stem}.dist-info"}, f"{name} must own only its package: {directories}"
    assert f"{stem}.dist-info/licenses/LICENSE" in files, f"{name} lacks the license"
    if name == "raftproof":
        check_bundled_files("the wheel", files)
    with tarfile.open(ROOT / f"dist/{stem}.tar.gz") as sdist:
        sdist_metadata = sdist.extractfile(f"{stem}/PKG-INFO").read().decode()
        if name == "raftproof":
            check_bundled_files("the sdist", [file.removeprefix(f"{stem}/checker/") for file in sdist.getnames()])
    for metadata in (wheel_metadata, sdist_metadata):
        required = required_siblings(metadata)
        assert required == [f"{sibling}=={__version__}" for sibling in SIBLINGS[name]], f"{name} requires {required}"


def check_bundled_files(archive: str, files: list[str]) -> None:
    """An archive contains all documents and all sources of the kits and templates, but no build product or link."""
    sources = [*find_sources(KITS), *TEMPLATES.glob("*.in"), *TEMPLATES.glob("*/adapter.toml")]
    expected = {f"raftproof/kit/{path.relative_to(KITS)}" for path in sources}
    expected |= {f"raftproof/cli/pages/{path.relative_to(ROOT / 'docs')}" for path in ROOT.glob("docs/**/*.md")}
    bundled = {file for file in files if file.startswith(("raftproof/kit/", "raftproof/cli/pages/"))}
    assert expected <= bundled, f"{archive} lacks {sorted(expected - bundled)}"
    assert bundled <= expected, f"{archive} contains stray files: {sorted(bundled - expected)}"


def check_clone(name: str) -> None:
    """A wheel built in the clone has the same files as the released wheel, but takes its siblings from the clone."""
    paths = [f"{sibling}@{PROJECTS[sibling].as_uri()}" for sibling in SIBLINGS[name]]
    files, metadata = build_in_clone(name, "wheel:standard")
    assert required_siblings(metadata) == paths, f"in a clone, {name} requires {required_siblings(metadata)}"
    released, _ = read_wheel(ROOT / "dist", name)
    assert set(files) == set(released), f"the sdist of {name} differs in {set(files) ^ set(released)}"
    files, metadata = build_in_clone(name, "wheel:editable")
    assert not required_siblings(metadata), f"an editable {name} would use stale copies of its siblings"
    assert f"{name}_sources.pth" in files, f"installed copies would hide the sources of an editable {name}"


def build_in_clone(name: str, target: str) -> tuple[list[str], str]:
    with TemporaryDirectory() as directory:
        command = [sys.executable, "-m", "hatchling", "build", "--target", target, "--directory", directory]
        subprocess.run(command, cwd=PROJECTS[name], stdout=subprocess.DEVNULL, check=True)
        return read_wheel(Path(directory), name)


def main() -> None:
    for name in PROJECTS:
        check_release_files(name)
        if SIBLINGS[name]:
            check_clone(name)
        print(f"ok  {name} {__version__}")


if __name__ == "__main__":
    main()
