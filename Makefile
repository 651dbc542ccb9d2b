# make run    install, then check a small cluster, prove the specification, and judge a faulty Raft
# make test   install what the tests need, and run the quick tests
# make test-external   run the tests that download or build a third-party Raft or Kubernetes
# make soak   run all tests in their large size, which takes hours; TESTS=PATH chooses a folder or a file
# make kubernetes   run kube-apiserver on raftproof and on etcd; builds them with Go unless they are in PATH
# make coverage   make test, and write to build/coverage which lines ran
# make lint   ruff, mypy --strict, and the rules for imports
# make lint-pages   check the types of the scripts for the browser; needs Node.js
# make bench  measure the explorers, also against SPIN and Stateright if spin and Rust are installed
# make docs   build the documentation as a site, in site/
# make release   build the wheels and sdists in dist/, and try them with the newest and the oldest dependencies;
#                publishes nothing
# make lock   choose the newest versions of the dependencies, in constraints.txt
# make proto  generate the messages of the API from their .proto files

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
PYTEST := $(BIN)/python -m pytest --dist worksteal --numprocesses auto  # see tests/conftest.py
PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check --constraint constraints.txt

# Without cached bytecode, each of the many processes of the tests would compile the sources again.
unexport PYTHONDONTWRITEBYTECODE

# Commands that run outside of make may be unable to cache bytecode, so the installation writes it. Unlike pip, this uses
# several cores and skips the tests of libraries. A file that does not compile is reported when it is imported.
WORKERS = $$($(BIN)/python -c 'from raftproof.common.capacity import default_workers; print(default_workers())')
compile = $(BIN)/python -m compileall -qq -j $(WORKERS) -x /tests/ $(1) || true

.PHONY: run install test test-external soak coverage kubernetes lint lint-pages bench docs release release-files try-oldest lock proto clean

run: install
	@$(BIN)/raftproof demo

install: $(VENV)/installed
	@$(call compile,spec/raftspec impl/raftimpl checker/raftproof server/raftserver)

test: $(VENV)/installed-dev
	$(PYTEST) -m "not slow and not external" $(TESTS)

test-external: $(VENV)/installed-dev
	$(PYTEST) --cpu-times -m external $(TESTS)

# The shell's process id gives Hypothesis a new seed in each run.
soak: $(VENV)/installed-all
	SOAK=1 $(PYTEST) --cpu-times --hypothesis-seed=$$$$ $(TESTS)

coverage: $(VENV)/installed-dev
	$(PYTEST) -m "not slow and not external" --cov --cov-report=term --cov-report=html

kubernetes: $(VENV)/installed-dev
	$(BIN)/python -m tests.server.system.kubernetes

lint: $(VENV)/installed-dev
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin --package raftimpl \
		--package raftserver.common --package raftserver.node --package raftserver.etcd
	$(BIN)/lint-imports

lint-pages:
	npx --yes --package typescript@5 tsc --noEmit --strict --checkJs --target esnext \
		checker/raftproof/narration/static/*.js checker/raftproof/narration/static/types.d.ts

bench: $(VENV)/installed
	$(BIN)/python -m benchmarks.explore $(BENCH)
	$(BIN)/python -m benchmarks.spin
	$(BIN)/python -m benchmarks.stateright

docs: $(VENV)/installed-docs
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build

# Without constraints.txt: users get the newest dependencies.
RELEASE_PIP := $(BIN)/python -m pip --python build/release/bin/python --disable-pip-version-check
RELEASE_INSTALL := $(RELEASE_PIP) install --quiet --no-compile
RELEASE_TEST := SOAK=1 EXAMPLES_PYTHON="$(CURDIR)/build/release/bin/python" $(BIN)/python -m pytest --quiet
# Selects tutorials as `pytest -k` does, because .ci/run has time for only one.
TUTORIALS ?= tutorials

# `build` makes each wheel from its sdist. The library is tried first, while the tools' dependencies are still absent.
# Then come the tools and their tutorials, without raftserver, and last the server with its own.
release-files: $(VENV)/installed-dev
	rm -rf dist build/release
	for project in spec impl . server; do $(BIN)/python -m build --no-isolation --outdir dist $$project || exit; done
	$(BIN)/python tests/system/release_files.py
	$(BIN)/python -m venv --without-pip build/release
	$(RELEASE_INSTALL) dist/raftspec-*.whl dist/raftimpl-*.whl dist/raftserver-*.whl
	LIBRARY_PYTHON="$(CURDIR)/build/release/bin/python" $(BIN)/python -m pytest --quiet tests/server/system/library -k "not web_servers"
	$(RELEASE_PIP) uninstall --quiet --yes raftserver aiohappyeyeballs prometheus-client structlog
	$(RELEASE_INSTALL) dist/raftproof-*.whl
	build/release/bin/python -I tests/system/bare_wheel.py
	$(RELEASE_INSTALL) "$$(echo dist/raftproof-*.whl)[testing]"
	$(RELEASE_TEST) tests/structure/test_examples.py -k "$(TUTORIALS)"
	$(RELEASE_INSTALL) "$$(echo dist/raftproof-*.whl)[explorer]" "$$(echo dist/raftserver-*.whl)[all]"
	$(RELEASE_TEST) tests/structure/test_examples.py -k run.md
	$(RELEASE_TEST) tests/checker/checking/explorer/test_browser.py -k test_elect_commit

release: release-files
	$(MAKE) --no-print-directory try-oldest

# A few tests that use each dependency, with the wheels in dist/, on the oldest Python and the oldest dependencies.
# The last packages are the clients that these tests need.
try-oldest: $(VENV)/installed-dev
	"$$(.ci/find-python $$(cat .python-version))" -m venv --clear --without-pip build/oldest
	$(BIN)/python tests/system/lower_bounds.py > build/oldest/constraints.txt
	$(BIN)/python -m pip --python build/oldest/bin/python --disable-pip-version-check install --quiet --no-compile \
		--only-binary :all: --constraint build/oldest/constraints.txt dist/raftspec-*.whl dist/raftimpl-*.whl \
		"$$(echo dist/raftproof-*.whl)[explorer,testing]" "$$(echo dist/raftserver-*.whl)[all]" \
		grpcio h2 uvloop websockets
	"$(CURDIR)/build/oldest/bin/python" -m pytest --quiet @tests/system/lower_bounds_tests.txt
	build/oldest/bin/raftproof check --mode bfs --servers 2 --terms 1

lock: | $(VENV)/python-is-new-enough
	$(PIP) uv
	$(BIN)/uv pip compile --quiet --upgrade --universal --python-version 3.14 --all-extras --no-annotate \
		--no-emit-package raftimpl --no-emit-package raftspec --no-emit-package raftproof \
		--custom-compile-command "make lock" --output-file constraints.txt pyproject.toml server/pyproject.toml

proto: $(VENV)/installed-dev
	$(BIN)/python -m pytest -q tests/server/etcd/proto/test_generated.py --rewrite

$(VENV)/python-is-new-enough:
	@"$(PYTHON)" -c 'import sys; sys.version_info >= (3, 14) or sys.exit("raftproof needs Python 3.14 or newer; this is " + sys.version.split()[0] + ": run make PYTHON=python3.14")'
	"$(PYTHON)" -m venv $(VENV)
	@touch $@

$(VENV)/installed: pyproject.toml server/pyproject.toml constraints.txt | $(VENV)/python-is-new-enough
	$(PIP) --no-compile --editable '.[explorer,testing]' --editable './server[all]'
	@$(call compile,$(VENV)/lib)
	@touch $@

$(VENV)/installed-dev: pyproject.toml server/pyproject.toml constraints.txt | $(VENV)/python-is-new-enough
	$(PIP) --editable '.[test,dev]' --editable './server[all]'
	@touch $(VENV)/installed $@

$(VENV)/installed-all: $(VENV)/installed-dev
	$(PIP) --editable '.[distributed,docs,mutation]'
	@touch $(VENV)/installed-docs $@

$(VENV)/installed-docs: pyproject.toml server/pyproject.toml constraints.txt | $(VENV)/python-is-new-enough
	$(PIP) --editable '.[explorer,testing,docs]' --editable './server[all]'
	@touch $(VENV)/installed $@

clean:
	rm -rf $(VENV) build dist site .mypy_cache .pytest_cache .ruff_cache .hypothesis .import_linter_cache .coverage
