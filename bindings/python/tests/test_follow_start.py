"""How `logdrive.follow` starts: by its variable, and without a URL."""

import os
import pathlib
import subprocess
import sys

from conftest import PATIENCE_SECONDS

import logdrive

SITE = pathlib.Path(logdrive.__file__).parent.parent


def without_site(source, **variables):
    """Runs a program as after `pip install --target`, where Python reads no file of ours at its start."""
    variables = os.environ | {"PYTHONPATH": str(SITE), **variables}
    return subprocess.check_output([sys.executable, "-S", "-c", source], env=variables, text=True, timeout=PATIENCE_SECONDS)


def test_the_import_honours_the_variable(receiver):
    without_site("import logging, logdrive; logging.warning('order')", PYTHON_LOGDRIVE_URL=receiver.url())
    assert receiver.messages() == ["order"]
