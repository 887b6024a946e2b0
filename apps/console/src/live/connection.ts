// This page's end of the stream. A page that nobody sees leaves it after a while, and catches up when it is seen again.

import { authorize } from "../session/api.ts";
import { workerUrl } from "../trusted.ts";
import type { FromStream, Position, ToStream } from "./messages.ts";
import { ChangeStream } from "./stream.ts";

const HIDDEN_MS = 5_000;
const WORKER_START_MS = 5_000;

/** What a page does with the stream. */
export interface Connection {
  /** Uses other credentials, on all pages of this browser. */
  login(header: string | null): void;
}

/** Joins the stream. `position` tells how far this page has come. */
export function connect(receive: (message: FromStream) => void, position: () => Position | null): Connection {
  const send = open((message) => {
    if (message.type === "login") authorize(message.authorization);
    receive(message);
  });
  const join = (): void => send({ type: "join", after: position() });
  let isJoined = true;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const leave = (): void => {
    isJoined = false;
    send({ type: "leave" });
  };
  document.addEventListener("visibilitychange", () => {
    clearTimeout(timer);
    if (document.hidden) timer = setTimeout(leave, HIDDEN_MS);
    else if (!isJoined) {
      isJoined = true;
      join();
    }
  });
  globalThis.addEventListener("pagehide", leave);
  globalThis.addEventListener("pageshow", ({ persisted }) => {
    if (persisted) join();
  });
  join();
  return { login: (header) => send({ type: "login", authorization: header }) };
}

function open(receive: (message: FromStream) => void): (message: ToStream) => void {
  const worker = sharedWorker();
  if (worker === null) return ownStream(receive);
  const { port } = worker;
  /** Until the worker has shown that it runs. */
  let unheard: ToStream[] | null = [];
  let send = (message: ToStream): void => {
    unheard?.push(message);
    port.postMessage(message);
  };
  port.addEventListener("message", ({ data }: MessageEvent<FromStream>) => {
    unheard = null;
    receive(data);
  });
  const doWithout = (): void => {
    if (unheard === null) return;
    port.postMessage({ type: "leave" } satisfies ToStream);
    port.close();
    send = ownStream(receive);
    for (const message of unheard) send(message);
    unheard = null;
  };
  // Its program could not be fetched, as when the server was restarted just then. Chromium does not always say so.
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

/** null: the browser has none, or none for a page of which it is to keep nothing. */
function sharedWorker(): SharedWorker | null {
  if (typeof SharedWorker === "undefined") return null;
  // Pages of another build may still be open, and have a worker that says other things.
  const name = `kv ${document.documentElement.dataset["build"]}`;
  try {
    return new SharedWorker(workerUrl(), { type: "module", name });
  } catch {
    return null;
  }
}
