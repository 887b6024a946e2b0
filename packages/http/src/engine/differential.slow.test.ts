// Differential fuzz test of the kv engine against node:http. Both receive the same randomly split bytes, and
// a handler records the parsed requests. The results must match, except where the kv engine is deliberately
// stricter. Each such rule is listed below, and input that matches it must be rejected.
//
// Runs 10,000 streams by default. `pnpm --filter @kv/server run fuzz:http` runs 5,000,000 (see KV_FUZZ_STREAMS and
// KV_FUZZ_SEED).

import process from "node:process";
import { expect, test } from "vitest";
import type { HttpHandler, HttpResponse } from "@kv/rafthttp/http";
import { cutAnywhere, randomFrom, repeatedRequest, requestStream } from "../../test/support/http-stream.ts";
import { exchange, openWithServer } from "../../test/support/memory-connection.ts";
import { silentLogger } from "../../test/support/silent-logger.ts";
import type { Server } from "node:net";
import type { Engine, Listener } from "./engine.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";
import { HAS_DEADLINE, remainingMs, reportCoverage } from "../../../../testing/support/time-budget.mjs";

const STREAM_COUNT = Number(process.env["KV_FUZZ_STREAMS"] ?? 10_000);
/** Fixed by default, and different for every run of `fuzz:http`. */
const SEED = Number(
  process.env["KV_FUZZ_SEED"] ?? (process.env["KV_FUZZ_STREAMS"] === undefined ? 1 : Date.now()),
);
/** Fraction of streams that repeat one request head, to exercise the kv engine's GET fast path. */
const REPEATED_SHARE = 0.25;
const PLAIN_PATH = /^(?:\/[A-Za-z0-9]+)+$/;
const LANES = 16;
const TIMEOUT_MS = 1_800_000 + (HAS_DEADLINE ? remainingMs() : 0);

/** A request as the handler saw it. `body` is null if it was incomplete. */
interface Seen {
  readonly head: string;
  body: string | null;
}

/** The result of parsing one stream. */
interface Understood {
  readonly requests: readonly Seen[];
  /** Whether the engine responded with its own error page. */
  readonly isRejected: boolean;
}

/** Input that the kv engine rejects but node:http accepts. */
const STRICTER: readonly (readonly [rule: string, applies: RegExp])[] = [
  ["more than one blank behind the method", /[A-Z] {2,}/],
  ["a CR or LF alone in front of a request", /^\r(?!\n)|^\n|\r\n\r(?!\n)|[^\r]\n|\r\n\n/],
  ["no version, as in HTTP/0.9", /[A-Z] [^ \r\n]+\r\n/],
  [
    "a target without a path, or with a bad escape in it",
    / (?:(?!\/|https?:\/\/[^/ ]*\/)[^ ]*|[^ ]*%[^ ]*) HTTP/i,
  ],
  ["more than one Host, or none", /\r\nhost:[^]*\r\nhost:|HTTP\/1\.1\r\n(?!Host: h\r\n)/i],
  ["a coding that is not chunked alone, with blanks around it", /\r\ntransfer-encoding:(?! *chunked *\r\n)/i],
  ["chunks with 1.0", /HTTP\/1\.0\r\n(?:[^\r\n]+\r\n)*transfer-encoding:/i],
  [
    "a last chunk that is not followed by the end or a whole trailer",
    /\r\n0+(?:;[^\r\n]*)?\r\n(?!\r\n|T: t\r\n\r\n)/,
  ],
  ["an extension of a chunk without a name", /\r\n[0-9a-f]+(?:;[^;\r\n]*)*;[=;\r]/i],
  ["a chunk size of more than eight digits", /\r\n[0-9a-f]{9,}/i],
];

/** Input after which the kv engine silently closes the connection but node:http continues. */
const ENDED: readonly (readonly [rule: string, applies: RegExp])[] = [
  [
    "of close and keep-alive, close counts with 1.0 too",
    /HTTP\/1\.0\r\n(?=(?:[^\r\n]+\r\n)*connection:[^\r\n]*close)(?=(?:[^\r\n]+\r\n)*connection:[^\r\n]*keep-alive)/i,
  ],
];

/** Heads that node:http rejects but etcd and the kv engine accept: unknown methods and non-ASCII targets. */
const NODE_REJECTS =
  /^\["(?!(?:GET|PUT|POST|DELETE|HEAD|OPTIONS|PATCH)")|^\["[^"]+","[^"]*[\x80-\xff]|^\["[^"]+","[^"]*","[^"]*[\x80-\xff]/;

test(
  `both engines parse the same requests (seed ${SEED}, ${STREAM_COUNT} streams)`,
  { timeout: TIMEOUT_MS },
  async () => {
    const random = randomFrom(SEED);
    const differences: unknown[] = [];
    let streamCount = 0;
    let understoodCount = 0;
    const lane = async (kv: Subject, node: Subject): Promise<void> => {
      while (streamCount < STREAM_COUNT && remainingMs() > 0) {
        streamCount++;
        const isRepeated = random() < REPEATED_SHARE;
        const portions = isRepeated ? repeatedRequest(random) : cutAnywhere(random, requestStream(random));
        const stream = portions.join("");
        const [own, other] = await Promise.all([kv.understand(portions), node.understand(portions)]);
        understoodCount += own.requests.length;
        if (!isExplained(stream, own, other)) differences.push(JSON.stringify({ portions, own, other }));
      }
    };

    await using subjects = new AsyncDisposableStack();
    const lanes: Promise<void>[] = [];
    for (let n = 0; n < LANES; n++) {
      const kv = subjects.use(await Subject.open(listenKv));
      const node = subjects.use(await Subject.open(listenNode));
      lanes.push(lane(kv, node));
    }
    await Promise.all(lanes);
    reportCoverage(streamCount, "streams", STREAM_COUNT);

    expect(differences.slice(0, 3), `${differences.length} differences`).toEqual([]);
    expect(understoodCount).toBeGreaterThan(streamCount / 2);
    expect(repeatedCount).toBeGreaterThan(streamCount / 1_000);
  },
);

function isExplained(stream: string, own: Understood, other: Understood): boolean {
  for (const [at, { head, body }] of own.requests.entries()) {
    const others = other.requests[at];
    if (others === undefined) return NODE_REJECTS.test(head);
    const isSameBody = others.body === null || body === null || body === others.body;
    if (head !== others.head || !isSameBody) return false;
  }
  const missed = other.requests.slice(own.requests.length).filter(({ body }) => body !== null);
  if (missed.length === 0) return true;
  return (own.isRejected ? STRICTER : ENDED).some(([, applies]) => applies.test(stream));
}

/** Feeds one stream at a time to an engine. */
class Subject implements AsyncDisposable {
  readonly #listener: Listener;
  readonly #server: Server;
  readonly #seen: Seen[];

  private constructor(listener: Listener, server: Server, seen: Seen[]) {
    this.#listener = listener;
    this.#server = server;
    this.#seen = seen;
  }

  static async open(listen: Engine): Promise<Subject> {
    const seen: Seen[] = [];
    const options = { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger, acceptsHost: () => true };
    const { listener, server } = await openWithServer(listen, recordIn(seen), options);
    return new Subject(listener, server, seen);
  }

  /** Sends each portion in its own event-loop iteration, half-closes, and waits for the server to close. */
  async understand(portions: readonly string[]): Promise<Understood> {
    this.#seen.length = 0;
    const response = await exchange(this.#server, portions);
    return {
      requests: this.#seen.map((seen) => ({ ...seen })),
      isRejected: /HTTP\/1\.1 [45]/.test(response),
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#listener.close();
  }
}

/** Number of requests served on the fast path. */
let repeatedCount = 0;

function recordIn(all: Seen[]): HttpHandler {
  return async (request) => {
    const { method, rawPath, query, headers } = request;
    const seen: Seen = { head: JSON.stringify([method, rawPath, query, headers]), body: null };
    all.push(seen);
    seen.body = Buffer.from(await request.body(1_000_000)).toString("latin1");
    const again: HttpResponse["again"] = (path) => {
      if (!PLAIN_PATH.test(path)) return null;
      repeatedCount++;
      all.push({ head: JSON.stringify([method, path, "", headers]), body: "" });
      return { status: 200, headers: [], body: "" };
    };
    return { status: 200, headers: [], body: null, again };
  };
}
