"""Copies, clones and moves of members, on Oxkeeper and on Apache ZooKeeper.

`matrix` is the command, and starts a `trial` for each of the `rows`. A row runs one of the `stories` on the hosts of a `lab`.
Its `checks` record an `outcome`, which is compared with Java's.
"""
