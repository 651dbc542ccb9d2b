"""Judges an unchanged solution of the Raft lab of MIT 6.824 / 6.5840, from 2018 to 2026. Read `api` first.

- `api`: `judge_lab` and `replay_lab`.
- `solution`: finds the solution, and builds it for `raftproof.judging.threads` with go/lab in place of an adapter.
- `course_tests`: runs the course's own tests.
"""

from raftproof.judging.threads.lab.api import judge_lab, replay_lab
from raftproof.judging.threads.lab.course_tests import CourseJudgement, run_course_tests
from raftproof.judging.threads.lab.solution import build_lab

__all__ = ["CourseJudgement", "build_lab", "judge_lab", "replay_lab", "run_course_tests"]
