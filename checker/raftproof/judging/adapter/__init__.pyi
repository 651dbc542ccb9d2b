from .api import judge_adapter as judge_adapter, replay_schedule as replay_schedule, write_baseline as write_baseline
from .schedules.scripted import ScriptedCluster as ScriptedCluster, scripted as scripted
from .verdict import AdapterJudgement as AdapterJudgement
