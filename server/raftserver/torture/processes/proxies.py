"""A TCP proxy between two servers, which can delay, throttle, block and cut connections."""

import asyncio

CHUNK_BYTES = 1 << 16

POLL_INTERVAL_S = 0.02
"""Interval at which a blocked connection checks whether it may continue."""


class Proxy:
    """Forwards the connections from one server to the port `target` of another."""

    def __init__(self, target: int) -> None:
        self.port = 0
        """The port on which the proxy listens, once it has started."""
        self.is_blocked = False
        """Whether the proxy holds back all data, without closing connections."""
        self.has_lasting_cut = False
        """Whether the link is cut. Unlike `is_blocked`, neither `heal` nor the end of a fault resets this flag."""
        self.delay_s = 0.0
        self.bytes_per_s = 0
        """The speed of each connection; 0 for no limit."""
        self._target = target
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]

    def heal(self) -> None:
        self.is_blocked = False
        self.delay_s = 0.0
        self.bytes_per_s = 0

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
        task = asyncio.get_running_loop().create_task(self._forward_connection(reader, writer))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _forward_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward data in both directions until one side closes the connection."""
        writers = [writer]
        try:
            await self._wait_while_blocked()
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self._target)
            writers.append(far_writer)
            directions = [
                asyncio.ensure_future(self._pump(reader, far_writer)),
                asyncio.ensure_future(self._pump(far_reader, writer)),
            ]
            try:
                await asyncio.wait(directions, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for direction in directions:
                    direction.cancel()
                await asyncio.gather(*directions, return_exceptions=True)
        except OSError:
            pass  # the target is down: close the connection, as if there were no proxy
        finally:
            for open_writer in writers:
                open_writer.close()

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(CHUNK_BYTES):
            transfer_s = len(data) / self.bytes_per_s if self.bytes_per_s else 0.0
            await asyncio.sleep(self.delay_s + transfer_s)
            await self._wait_while_blocked()
            writer.write(data)
            await writer.drain()

    async def _wait_while_blocked(self) -> None:
        while self.is_blocked or self.has_lasting_cut:
            await asyncio.sleep(POLL_INTERVAL_S)
