"""Ordinary Django settings, and two more for the node."""

import json
import os

RAFT_NODE = os.environ.get("NODE", "a")
RAFT_PEERS = json.loads(os.environ.get("PEERS", '{"a": "http://127.0.0.1:7141"}'))

ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
INSTALLED_APPS = ["django.contrib.contenttypes"]
ROOT_URLCONF = "examples.with_django.urls"
WSGI_APPLICATION = "examples.with_django.wsgi.application"

# The ORM's database is not replicated. Never point it at the node's file: its writes would bypass the Raft log.
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{RAFT_NODE}.local.sqlite3"}}
