"""Run the reference adapter as a program."""

from raftproof.judging.adapter.reference.server import main

if __name__ == "__main__":
    main()
