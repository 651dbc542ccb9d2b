"""A TCP proxy between two servers, which can delay, throttle, block and cut connections."""

import asyncio

CHUNK_BYTES = 1 << 16

POLL_INTERVAL_S = 0.02
"""Interval at which a blocked connection checks whether it may continue."""


class Proxy:
    """Forwards the connections from one server to another.

    `port` is where it listens, once started. `is_blocked`: block all data without closing connections; `delay`: seconds
    added to each chunk of data; `rate`: bytes per second, 0 for no limit.
    """

    def __init__(self, target: int) -> None:
        self.port = 0
        self.heal()
        self._target = target
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]

    def heal(self) -> None:
        self.is_blocked, self.delay, self.rate = False, 0.0, 0

    def reset(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def stop(self) -> None:
        if self._server:
            self._server.close()
        tasks = list(self._tasks)
        self.reset()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.get_running_loop().create_task(self._carry(reader, writer))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward data in both directions until one side closes the connection."""
        writers = [writer]
        try:
            await self._wait_while_blocked()
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self._target)
            writers.append(far_writer)
            ways = [
                asyncio.ensure_future(self._pump(reader, far_writer)),
                asyncio.ensure_future(self._pump(far_reader, writer)),
            ]
            try:
                await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for way in ways:
                    way.cancel()
                await asyncio.gather(*ways, return_exceptions=True)
        except OSError:
            pass  # the target is down: close the connection, as if there were no proxy
        finally:
            for each in writers:
                each.close()

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(CHUNK_BYTES):
            await asyncio.sleep(self.delay + (len(data) / self.rate if self.rate else 0.0))
            await self._wait_while_blocked()
            writer.write(data)
            await writer.drain()

    async def _wait_while_blocked(self) -> None:
        while self.is_blocked:
            await asyncio.sleep(POLL_INTERVAL_S)
