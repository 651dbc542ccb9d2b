module raftproof/kit

go 1.22
