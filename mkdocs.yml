site_name: raftproof
site_description: A Raft in Python that is model-checked and proved with Z3, and the tools to find the bugs in yours.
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
  - pymdownx.highlight: {pygments_lang_class: true}
  - pymdownx.superfences
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [checker, impl, server, spec]
          options:
            preload_modules: [raftimpl, raftspec]  # raftproof exports some of their names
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
  - Check:
      - Check a cluster: tutorials/check.md
      - A design of your own: guides/designs.md
      - Larger clusters and lasting faults: guides/large.md
      - Model your protocol: guides/protocols.md
      - What check checks: reference/suite.md
  - Prove:
      - Prove Raft, or a quorum rule: tutorials/prove.md
      - How many servers, and where?: guides/placement.md
      - The specification of Raft: reference/specification.md
      - Extend the specification: reference/extensions.md
  - Judge:
      - Judge a store or another Raft: tutorials/judge.md
      - Histories: reference/histories.md
      - Traces: reference/traces.md
      - Connect a Raft library: guides/adapter.md
      - A Python Raft, with pytest: tutorials/pytest.md
      - A Go Raft, or the MIT lab: tutorials/lab.md
      - The adapter protocol: reference/adapter-protocol.md
      - Adapter kits: reference/kits.md
      - Guards and duties: reference/guards.md
      - How the judge searches: reference/tapes.md
  - Run:
      - Run a cluster: server/run.md
      - Replicate your state machine: server/library.md
      - Operate a cluster: server/operations.md
      - Replace or recover servers: server/recover.md
      - Compatibility with etcd: server/compatibility.md
      - How the server works: server/design.md
  - Reference:
      - Commands, terms and stability: reference/commands.md
      - Python API: reference/python.md
      - Measurements: reference/performance.md
  - Why to believe it:
      - Trust and claims: design/trust.md
      - The proofs: design/proof.md
      - How exploration works: design/exploration.md
      - Architecture: design/architecture.md
      - Dependencies: design/dependencies.md
      - Other tools and the paper: design/comparison.md
  - Findings:
      - Results: findings/README.md
      - State upstream: findings/upstream.md
      - Recall: findings/recall.md
      - Two deadlocks in our core: findings/core.md
      - Solutions of the MIT lab: findings/lab.md
      - etcd's raft: findings/etcd-raft.md
      - hashicorp/raft: findings/hashicorp-raft.md
      - dragonboat: findings/dragonboat.md
      - openraft: findings/openraft.md
      - raft-rs: findings/raft-rs.md
      - Kafka: findings/kafka.md
      - NuRaft: findings/nuraft.md
      - Ra: findings/ra.md
      - Zeebe: findings/zeebe.md
      - tiglabs/raft: findings/tiglabs-raft.md
      - MicroRaft: findings/microraft.md
      - jgroups-raft: findings/jgroups-raft.md
      - SOFAJRaft: findings/sofa-jraft.md
      - Smaller libraries: findings/smaller-libraries.md
