module stub

go 1.22

require raftproof/kit v0.0.0

replace raftproof/kit => ../../../../checker/raftproof/kit/go
