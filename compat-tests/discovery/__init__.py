"""The parts of conftest.py.

`scripts` finds the tests that are programs, `catalog` describes each test, `verdicts` prints the results, and `results` records them.
"""
