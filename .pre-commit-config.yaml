# The checks of `make lint`, before each commit: .venv/bin/pre-commit install
# They use the tools in .venv, so that their versions are those of constraints.txt.
repos:
  - repo: local
    hooks:
      - id: ruff
        name: ruff check
        entry: .venv/bin/ruff check --fix --force-exclude
        language: system
        types: [python]
      - id: format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types: [python]
      - id: mypy
        name: mypy
        entry: .venv/bin/mypy
        language: system
        files: ^(spec|impl|checker|server|examples/libraries)/
        pass_filenames: false
      - id: imports
        name: import-linter
        entry: .venv/bin/lint-imports
        language: system
        files: ^(spec|impl|checker|server)/|^\.importlinter$
        pass_filenames: false
