// kvctl's stderr, which also replaces `process.stderr`. Node.js reads that property whenever a socket closes and when
// it loads node:assert. The original would then make a shared pipe non-blocking, and other programs would lose output.

import type { Writable } from "node:stream";
import { StandardStream, openPrivateStream } from "./stdout.ts";

const STDERR = 2;
const original = Object.getOwnPropertyDescriptor(process, "stderr");

export const standardError: StandardStream = new StandardStream({
  fd: STDERR,
  openStream: () => openPrivateStream(STDERR, () => original?.get?.call(process)),
  // stderr errors cannot be reported anywhere, and the exit code still shows the outcome.
  onReaderGone: () => undefined,
  onFailure: () => undefined,
});

let replacement: Writable | undefined;

Object.defineProperty(process, "stderr", {
  get: () =>
    (replacement ??= new (process.getBuiltinModule("node:stream").Writable)({
      write: (chunk: Buffer, _encoding, done) => {
        standardError.write(chunk);
        done();
      },
    })),
});
