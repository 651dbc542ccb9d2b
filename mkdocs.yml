site_name: raftproof
site_description: A model-checked Raft in Python, and the tools to check yours.
strict: true
use_directory_urls: false  # so that the pages also open without a web server
exclude_docs: |
  __pycache__
  *.py
hooks: [docs/site.py]
theme:
  name: material
  font: false
  icon:
    logo: material/check-decagram
  features: [content.code.copy, navigation.tabs, navigation.top, navigation.footer, search.highlight, toc.follow]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: indigo
      toggle: {icon: material/weather-night, name: Dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: black
      toggle: {icon: material/weather-sunny, name: Light mode}
extra_css: [images/site.css]
markdown_extensions:
  - attr_list
  - md_in_html
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.highlight
  - pymdownx.superfences
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [checker, impl, spec]
          options:
            heading_level: 3
            show_root_heading: true
            show_root_full_path: false
            show_source: false
            show_signature_annotations: true
            merge_init_into_class: true
            show_bases: false
            separate_signature: true
            members_order: source
            docstring_section_style: list
validation:
  links: {anchors: warn, unrecognized_links: warn}
nav:
  - Home: README.md
  - Tutorials:
      - Check a cluster: check.md
      - Step through a cluster: explorer.md
      - Run a cluster: run.md
      - Judge a history: judge.md
  - How to:
      - Model your protocol: protocols.md
      - Simulate a large cluster: simulate.md
      - Check larger bounds: large.md
      - Count failures: failures.md
      - Prove a quorum rule: quorums.md
      - Test another Raft, step by step: lockstep.md
      - Test another Raft with vectors: vectors.md
      - Operate a cluster: operations.md
      - Replace a failed server: replace.md
      - Recover from a lost majority: recover.md
      - Back up and restore: backup.md
      - Kubernetes on raftproof: kubernetes.md
      - Test servers under faults: torture.md
  - Reference:
      - Commands: commands.md
      - What check checks: suite.md
      - Python API: python.md
      - Histories: histories.md
      - Traces: traces.md
      - Conditions: conditions.md
      - Compatibility with etcd: compatibility.md
      - The specification of Raft: specification.md
      - Performance: performance.md
  - Explanation:
      - Four behaviours to know: stories.md
      - Architecture: architecture.md
      - How exploration works: exploration.md
      - How the server works: server.md
      - The proof: proof.md
      - Claims: claims.md
      - Judged implementations:
          - Results: peers.md
          - dragonboat: peers/dragonboat.md
          - openraft: peers/openraft.md
          - noraft: peers/noraft.md
          - simple-raft: peers/simple-raft.md
          - little_raft: peers/little-raft.md
          - MicroRaft: peers/microraft.md
          - jgroups-raft: peers/jgroups-raft.md
          - SOFAJRaft: peers/sofa-jraft.md
          - liferaft: peers/liferaft.md
          - gaggle: peers/gaggle.md
          - raftos: peers/raftos.md
      - Dependencies: dependencies.md
