"""The reports of the judges: text for the terminal, web pages, pictures, JSON and JUnit XML.

Read `content` first. It defines `FindingsReport`, which `adapters`, `threads` and `course_tests` build from the results
of their judges, and which `text`, `html_page` and `json_and_junit` render. `duties_section`, `recheck_sections` and
`coverage_sections` add sections to the report on an adapter. `narrators` describes the steps that lead to a finding.

Histories and traces have shorter reports: see `judgements`, `history_files` and `history_picture`.
"""
