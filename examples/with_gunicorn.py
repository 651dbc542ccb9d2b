"""The job queue behind Flask. A node is one process, so gunicorn gets one worker with many threads, and no --preload:

NODE=a PEERS='{"a": "http://127.0.0.1:7131"}' gunicorn --workers 1 --threads 16 examples.with_gunicorn:app
"""

import atexit
import json
import os

from flask import Flask, Response, request

from examples.http_statuses import status_for
from examples.job_queue import JobQueue
from raftserver.node import BlockingNode, RequestFailedError

name = os.environ["NODE"]
node = BlockingNode.start(JobQueue, name, json.loads(os.environ["PEERS"]), f"{name}.data")
atexit.register(node.stop)

app = Flask(__name__)


@app.post("/request-ids")
def new_request_id() -> Response:
    """A client gets one id for each job, and sends it as the Idempotency-Key of every attempt."""
    return Response(node.new_request_id(), mimetype="text/plain")


@app.post("/jobs/<job>")
def put(job: str) -> str:
    return json.dumps(node.propose(job, request_id=request.headers.get("Idempotency-Key")))


@app.get("/jobs")
def show() -> list[str]:
    return node.read(lambda queue: queue.jobs)


@app.errorhandler(RequestFailedError)
def failed(error: RequestFailedError) -> Response:
    return Response(str(error), status_for(error), mimetype="text/plain")


@app.get("/live")
def live() -> tuple[str, int]:
    status = node.status()
    return status.error or status.role, 500 if status.is_stopped else 200


@app.get("/ready")
def ready() -> tuple[str, int]:
    status = node.status()
    return status.role, 200 if status.is_ready else 503
