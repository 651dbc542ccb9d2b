"""Starts the node. A server imports this module before its first request, and management commands never import it."""

import os

from django.core.wsgi import get_wsgi_application

from examples.with_django import raft

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "examples.with_django.settings")
application = get_wsgi_application()
raft.start()
