"""Theorems about quorums for every number of servers, and checks of custom quorum rules."""
