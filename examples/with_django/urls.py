"""Views that read and change account balances, and the two health checks."""

from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import path
from django.views.decorators.http import require_POST

from examples.http_statuses import status_for
from examples.replicated_sqlite import Database, Statement
from examples.with_django import raft
from raftserver.node import RequestFailedError

# The schema changes through commands too. Creating it at startup would make each server wait for a majority.
SCHEMA = "create table if not exists account (name text primary key, cents integer check (typeof(cents) = 'integer'))"
DEPOSIT = "insert into account values (?, ?) on conflict do update set cents = cents + excluded.cents returning cents"


@require_POST
def new_request_id(request: HttpRequest) -> HttpResponse:
    """A client gets one id for each deposit, and sends it as the Idempotency-Key of every attempt."""
    try:
        return HttpResponse(raft.node.new_request_id(), content_type="text/plain")
    except RequestFailedError as error:
        return failure_response(error)


@require_POST
def deposit(request: HttpRequest, name: str, cents: int) -> HttpResponse:
    """After status 503 the outcome may be unknown. A retry with the same Idempotency-Key deposits at most once."""
    transaction = [SCHEMA, Statement(DEPOSIT, (name, cents))]
    try:
        result = raft.node.propose(transaction, request_id=request.headers.get("Idempotency-Key"))
    except RequestFailedError as error:
        return failure_response(error)
    if isinstance(result, str):
        return JsonResponse({"error": result}, status=400)
    return JsonResponse({name: result[0][0]})


def balances(request: HttpRequest) -> HttpResponse:
    def read(database: Database) -> dict[str, int]:
        exists = database.query("select 1 from sqlite_master where name = 'account'")
        return dict(database.query("select name, cents from account")) if exists else {}

    try:
        return JsonResponse(raft.node.read(read))
    except RequestFailedError as error:
        return failure_response(error)


def failure_response(error: RequestFailedError) -> HttpResponse:
    return JsonResponse({"error": str(error)}, status=status_for(error))


def live(request: HttpRequest) -> HttpResponse:
    status = raft.node.status()
    return JsonResponse({"role": status.role, "error": status.error}, status=500 if status.is_stopped else 200)


def ready(request: HttpRequest) -> HttpResponse:
    return HttpResponse(status=200 if raft.node.status().is_ready else 503)


urlpatterns = [
    path("accounts", balances),
    path("accounts/<name>/deposit/<int:cents>", deposit),
    path("request-ids", new_request_id),
    path("live", live),
    path("ready", ready),
]
