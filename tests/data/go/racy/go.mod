module racy

go 1.15
