"""The job queue behind FastAPI. One process is one node:

NODE=a PEERS='{"a": "http://127.0.0.1:7121"}' uvicorn examples.with_fastapi:app
"""

import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request, Response
from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, generate_latest

from examples.http_statuses import status_for
from examples.job_queue import JobQueue
from raftserver.node import Node, RequestFailedError
from raftserver.node.metrics import NodeCollector


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    name = os.environ["NODE"]
    async with await Node.start(JobQueue, name, json.loads(os.environ["PEERS"]), f"{name}.data") as node:
        app.state.node = node
        app.state.metrics = CollectorRegistry()
        app.state.metrics.register(NodeCollector(node.status))
        yield


app = FastAPI(lifespan=lifespan)


# The handlers are async, so they run in the node's event loop.
@app.post("/request-ids")
async def new_request_id() -> Response:
    """A client gets one id for each job, and sends it as the Idempotency-Key of every attempt."""
    return Response(await app.state.node.new_request_id(), media_type="text/plain")


@app.post("/jobs/{job}")
async def put(job: str, request: Request) -> str:
    return await app.state.node.propose(job, request_id=request.headers.get("Idempotency-Key"))


@app.get("/jobs")
async def show() -> list[str]:
    return await app.state.node.read(lambda queue: queue.jobs)


@app.exception_handler(RequestFailedError)
async def failed(request: Request, error: RequestFailedError) -> Response:
    return Response(str(error), status_for(error), media_type="text/plain")


@app.get("/live")
async def live() -> Response:
    """A node that has stopped needs a new process."""
    status = app.state.node.status()
    return Response(status.error or status.role, 500 if status.is_stopped else 200)


@app.get("/ready")
async def ready() -> Response:
    """A node that is not ready cannot answer requests, for example without a majority. A restart does not help."""
    status = app.state.node.status()
    return Response(status.role, 200 if status.is_ready else 503)


@app.get("/metrics")
async def metrics() -> Response:
    return Response(generate_latest(app.state.metrics), media_type=CONTENT_TYPE_LATEST)
