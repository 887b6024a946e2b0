// The event stream shared by `watch` and `exec-watch`.

import { EtcdErrorCode } from "@kv/client";
import type { WatchEvent, WatchOptions } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { argumentError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import { keyArgument } from "../cli/arguments.ts";
import type { Call } from "../cli/command.ts";
import type { Session } from "../connection/session.ts";

export type ChangeEvent = Extract<WatchEvent, { readonly type: "event" }>;

export const WATCH_FLAGS: readonly Flag[] = [
  {
    name: "after-index",
    kind: "integer",
    help: "start with the first change after this index; 0 starts now",
  },
  { name: "recursive", short: "r", kind: "boolean", help: "also watch all keys under KEY" },
  {
    name: "resume",
    kind: "boolean",
    help: "keep watching after connection failures or unresponsive members, and warn instead of exiting if events were missed",
  },
];

// Without --resume, a broken watch reconnects once, to any endpoint, before the command fails.
const RECONNECT_LIMIT = 1;

/**
 * Yields the events for the key argument until `interrupt` aborts, which SIGINT causes.
 *
 * @throws {EtcdError} 401 if the index was cleared and --resume is not set. Scripts rely on this to reread
 *   the key.
 */
export async function* watchedEvents(
  call: Call,
  interrupt: AbortController = new AbortController(),
): AsyncGenerator<ChangeEvent, void, void> {
  const key = keyArgument(call);
  const after = call.flags.integer("after-index") ?? 0;
  if (after < 0) throw argumentError("--after-index must not be negative");
  const resumes = call.flags.has("resume");
  const onInterrupt = (): void => interrupt.abort();
  process.once("SIGINT", onInterrupt);
  call.printer.neverBlock();
  try {
    await using session = await (resumes
      ? connectToResume(call, interrupt.signal)
      : call.connect({ limitsDialing: true }));
    const events = watchExactly(call, session, key, {
      recursive: call.flags.has("recursive"),
      from: after > 0 ? after + 1 : undefined,
      reconnectLimit: resumes ? undefined : RECONNECT_LIMIT,
      // No timeout, as in etcdctl: proxies such as nginx hold back the response headers until an event
      // arrives.
      timeoutMs: resumes ? undefined : 0,
      startsWhenRead: true,
      signal: interrupt.signal,
    });
    for await (const event of events) {
      if (event.type === "event") yield event;
      else if (resumes) {
        call.printer.warn(
          `missed events ${event.from} to ${event.through}: they are no longer in the server's history`,
        );
      } else throw event.error;
    }
  } catch (error) {
    if (!interrupt.signal.aborted) throw error;
  } finally {
    process.removeListener("SIGINT", onInterrupt);
  }
}

/** Watches with exact bytes. If the server cannot return those of an event, it warns and continues with U+FFFD. */
async function* watchExactly(
  { printer }: Call,
  { client }: Session,
  key: string,
  options: WatchOptions,
): AsyncGenerator<WatchEvent, void, void> {
  try {
    yield* client.watch(key, options);
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.NotImplemented) || error.index === null) throw error;
    printer.warn("the events may contain non-UTF-8 bytes, which this server replaces with U+FFFD");
    yield* client.watch(key, { ...options, from: error.index, seen: true, preserveBytes: false });
  }
}

/** Reports whether the event is for a directory. Older servers set `dir` only on `prevNode`. */
export function isDirectoryEvent({ node, prevNode }: ChangeEvent): boolean {
  return node.dir || (node.value === null && prevNode?.dir === true);
}

/** Imports outage.ts on demand, because every command loads this module at startup. */
async function connectToResume(call: Call, signal: AbortSignal): Promise<Session> {
  const { waitUnlessSyncing } = await import("../connection/outage.ts");
  return waitUnlessSyncing(call.globals, () => call.connect({ failsOver: true }), signal);
}
