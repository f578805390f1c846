"""Runs the tests of the management API. `-k word` selects some."""

import os
import sys
import unittest

unittest.main(None, argv=[sys.argv[0], "discover", "-s", os.path.dirname(os.path.abspath(__file__)), *sys.argv[1:]])
