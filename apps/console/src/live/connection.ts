// Connects a tab to the change stream. A hidden tab leaves after a delay and catches up when shown.

import { authorize } from "../session/api.ts";
import { keepOnReload, restoreAfterReload } from "../session/reload.ts";
import { workerUrl } from "../trusted.ts";
import type { FromStream, ToStream } from "./messages.ts";
import { ChangeStream } from "./stream.ts";

const HIDDEN_MS = 5_000;
const WORKER_START_MS = 5_000;

/** Joins the stream, and returns a function that sends messages to it. */
export function connect(receive: (message: FromStream) => void): (message: ToStream) => void {
  const send = open((message) => {
    if (message.type === "login") {
      authorize(message.authorization);
      keepOnReload(message.authorization);
    }
    receive(message);
  });
  const restored = restoreAfterReload();
  if (restored !== null) send({ type: "restore", authorization: restored });
  let isJoined = false;
  const join = (): void => {
    if (!isJoined) send({ type: "join" });
    isJoined = true;
  };
  let timer: ReturnType<typeof setTimeout> | undefined;
  const leave = (): void => {
    isJoined = false;
    send({ type: "leave" });
    receive({ type: "state", state: "connecting" });
  };
  document.addEventListener("visibilitychange", () => {
    clearTimeout(timer);
    if (document.hidden) timer = setTimeout(leave, HIDDEN_MS);
    else join();
  });
  globalThis.addEventListener("pagehide", leave);
  globalThis.addEventListener("pageshow", ({ persisted }) => {
    if (persisted) join();
  });
  join();
  return send;
}

function open(receive: (message: FromStream) => void): (message: ToStream) => void {
  const worker = sharedWorker();
  if (worker === null) return ownStream(receive);
  const { port } = worker;
  /** Messages to replay if the worker fails to start. Null after its first reply. */
  let pendingMessages: ToStream[] | null = [];
  let send = (message: ToStream): void => {
    pendingMessages?.push(message);
    port.postMessage(message);
  };
  port.addEventListener("message", ({ data }: MessageEvent<FromStream>) => {
    pendingMessages = null;
    receive(data);
  });
  const doWithout = (): void => {
    if (pendingMessages === null) return;
    port.postMessage({ type: "leave" } satisfies ToStream);
    port.close();
    send = ownStream(receive);
    for (const message of pendingMessages) send(message);
    pendingMessages = null;
  };
  // The worker script can fail to load, for example during a server restart. Chromium does not always fire
  // `error`, so there is also a timeout.
  worker.addEventListener("error", doWithout);
  setTimeout(doWithout, WORKER_START_MS);
  port.start();
  return (message) => send(message);
}

function ownStream(receive: (message: FromStream) => void): (message: ToStream) => void {
  const stream = new ChangeStream();
  const listener = { post: receive };
  return (message) => stream.receive(listener, message);
}

/** Returns null if the browser lacks SharedWorker or blocks site data for this page. */
function sharedWorker(): SharedWorker | null {
  if (typeof SharedWorker === "undefined") return null;
  // Tabs from another build may still be open, and their worker may use a different protocol.
  const name = `kv ${document.documentElement.dataset["build"]}`;
  try {
    return new SharedWorker(workerUrl(), { type: "module", name });
  } catch {
    return null;
  }
}
