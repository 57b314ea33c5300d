"""The libraries that test scripts import, at the versions in requirements.txt. The first import installs them."""

import sys
from pathlib import Path

from python_env import site_packages

HERE = Path(__file__).resolve().parent
sys.path.insert(0, site_packages(str(HERE.parent / "build/test-libraries"), str(HERE / "requirements.txt")))

lazy import jsonschema  # noqa: E402
lazy import yaml  # noqa: E402

__all__ = ["jsonschema", "yaml"]
