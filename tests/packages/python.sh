#!/usr/bin/env bash
# An API with FastAPI under uvicorn and a site with Django, both configured by a dictionary; the
# wheel is from pip.
. "$(dirname "$0")/person"

python3 -m venv environment
environment/bin/pip install --quiet --disable-pip-version-check "$packages"/logdrive-*manylinux*"$(uname -m)".whl fastapi uvicorn django
export LOGS=receivers://$address/python

cat >settings.py <<'PYTHON'
import os

LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"logdrive": {"class": "logdrive.Handler", "target": os.environ["LOGS"]}},
    "loggers": {"shop": {"handlers": ["logdrive"], "level": "INFO"}},
}
SECRET_KEY = "for this test alone"
ROOT_URLCONF = "site_urls"
ALLOWED_HOSTS = ["testserver"]
PYTHON
cat >site_urls.py <<'PYTHON'
import logging

from django.http import HttpResponse
from django.urls import path


def cart(request):
    logging.getLogger("shop").info("cart of %s", request.GET["user"])
    return HttpResponse("a hat")


urlpatterns = [path("cart", cart)]
PYTHON
DJANGO_SETTINGS_MODULE=settings environment/bin/python -c '
import django
django.setup()
from django.test import Client
assert Client().get("/cart?user=ada").content == b"a hat"'

cat >api.py <<'PYTHON'
import logging
from contextlib import asynccontextmanager

from fastapi import FastAPI

log = logging.getLogger("shop")


@asynccontextmanager
async def lifespan(_):
    yield
    log.warning("the last line")


app = FastAPI(lifespan=lifespan)


@app.get("/orders/{number}")
def order(number: int):
    log.info("order looked up", extra={"number": number})
    return number
PYTHON
environment/bin/python -c 'import json, settings; print(json.dumps(settings.LOGGING))' >logging.json
environment/bin/uvicorn api:app --uds http.sock --log-config logging.json &
server=$!
[ "$(curl -sS --retry 100 --retry-all-errors --retry-delay 1 --unix-socket http.sock http://api/orders/7)" = 7 ]
kill $server
wait $server || [ $? -eq 143 ]
arrived 'INFO cart of ada logger=shop' 'INFO order looked up logger=shop number=7' \
    'WARN the last line logger=shop'
