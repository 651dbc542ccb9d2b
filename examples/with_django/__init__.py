"""The replicated SQLite database behind Django. The node starts in wsgi.py, and urls.py contains the views.

export NODE=a PEERS='{"a": "http://127.0.0.1:7141"}' DJANGO_SETTINGS_MODULE=examples.with_django.settings
gunicorn --workers 1 --threads 16 examples.with_django.wsgi    # or: python -m django runserver
python -m django migrate                                       # like manage.py; it works beside the running server
"""
