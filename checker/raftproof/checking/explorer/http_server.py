"""Serves a page on the loopback interface."""

import socket
from contextlib import suppress
from threading import Thread

from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.common.errors import UsageError, missing_extra
from raftproof.narration.html_page import Page


def serve(page: Page, explorer: Explorer | None, port: int, browser: bool) -> None:
    """Serve a page until Ctrl-C. A live page also needs an explorer. Raises UsageError if serving fails."""
    try:
        from raftproof.checking.explorer.application import ExplorerServer
    except ModuleNotFoundError as error:
        raise missing_extra("the explorer", "explorer") from error
    try:
        listener = socket.create_server(("127.0.0.1", port))
    except (OSError, OverflowError) as error:
        raise UsageError(f"cannot listen on port {port}: {error}") from error
    with listener, suppress(KeyboardInterrupt):
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/"
        print(f"The explorer is at {url} (Ctrl-C stops it)", flush=True)
        if browser:
            import webbrowser  # slow to import

            Thread(target=webbrowser.open, args=[url], daemon=True).start()
        ExplorerServer(page, explorer).run([listener])
