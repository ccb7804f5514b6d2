"""Replaces this process with the program, so that a test server sees its real parent."""

import os
import sys

from . import find_oxkeeper_bin

program = find_oxkeeper_bin()
os.execv(program, [program, *sys.argv[1:]])
