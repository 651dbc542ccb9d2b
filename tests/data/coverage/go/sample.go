package main

type Log struct{ terms []int }

func (l Log) size() int { return len(l.terms) } // gap: function Log.size

var hook = func() { step(2) }

func (l *Log) large( // gap: function Log.large
	first int,
) int {
	shifted := func(term int) int {
		return term + first
	}
	l.terms = append(l.terms, first)
	return shifted(1)
}

func step(term int) int {
	// A comment is no code.
	if term < 0 {
		panic(term) // gap: assertion step
	}
	if term > 5 {
		term-- // gap: branch step

		term *= 2
	}
	return term
}

func init() { step(1) }
