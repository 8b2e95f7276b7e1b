"""The client of channels: a subscriber must get each acknowledged event, a `reset`, or the end of its connection."""

import contextlib
import http.client
import math
import random
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from clients import Client, Period, Write
from linked_cluster import Node, connect
from project import Project

# Several, so that they have different owners.
CHANNELS = ("a", "b", "c", "d", "e")


@dataclass
class Subscription:
    gateway: str
    channel: str
    opened: float
    events: set[str] = field(default_factory=set)
    # The last `reset`, or infinity once the connection has ended.
    warned: float = -math.inf

    def has_missed(self, write: Write) -> bool:
        is_due = write.name.startswith(f"{self.channel}/") and write.sent > max(self.opened, self.warned)
        return is_due and write.name not in self.events


class Channels(Client):
    may_be_refused = True

    def __init__(self, project: Project, period: Period) -> None:
        super().__init__(project, period)
        self.subscriptions: list[Subscription] = []

    def subscribe(self, node: Node) -> None:
        """The subscribers reconnect until the process ends."""
        for channel in CHANNELS:
            threading.Thread(target=self.keep_listening, args=(node, channel), daemon=True).start()

    def keep_listening(self, node: Node, channel: str) -> None:
        while True:
            connection = connect(node.addresses["gateway"], timeout_seconds=None)
            with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
                connection.request("GET", f"/function/app/subscribe/{channel}", headers={"accept": "text/event-stream"})
                reply = connection.getresponse()
                if reply.status == 200 and not reply.getheader("x-onrush-refusal"):
                    self.listen(Subscription(node.name, channel, time.time()), reply)
            time.sleep(1)

    def listen(self, subscription: Subscription, reply: http.client.HTTPResponse) -> None:
        self.subscriptions.append(subscription)
        try:
            for line in reply:
                name, _, value = line.decode().strip().partition(": ")
                if name == "data":
                    subscription.events.add(value)
                elif (name, value) == ("event", "reset"):
                    subscription.warned = time.time()
        finally:
            subscription.warned = math.inf

    def step(self, node: Node) -> None:
        channel = random.choice(CHANNELS)
        name, sent = f"{channel}/{self.new_name(node)}", time.time()
        node.ask("POST", f"/v1/channels/live/{channel}", name)
        self.ledger.add(name, sent)

    def missed(self) -> Iterator[str]:
        for subscription in self.subscriptions:
            if names := [write.name for write in self.ledger.writes if subscription.has_missed(write)]:
                yield f"a subscriber on {subscription.gateway} has silently missed {', '.join(names)}"
