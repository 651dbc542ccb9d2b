module adapter

go 1.25

require raftproof/kit v0.0.0

// In a copy of this directory, correct this path.
replace raftproof/kit => ../go/kit
