// The SharedWorker. Tabs share one stream because browsers limit connections per host.

import type { ToStream } from "./messages.ts";
import { ChangeStream } from "./stream.ts";

const stream = new ChangeStream();

globalThis.addEventListener("connect", (event) => {
  if (!(event instanceof MessageEvent)) return;
  const [port] = event.ports;
  if (port === undefined) return;
  const listener = { post: port.postMessage.bind(port) };
  port.addEventListener("message", ({ data }: MessageEvent<ToStream>) => stream.receive(listener, data));
  // A crashed tab sends no `leave` message.
  port.addEventListener("close", () => stream.receive(listener, { type: "leave" }));
  port.start();
});
