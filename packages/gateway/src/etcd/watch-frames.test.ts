import { expect, test } from "vitest";
import { decodeWatch } from "./messages.ts";
import { WatchFrameReader } from "./watch-frames.ts";
import { Writer } from "@kv/server/internal/v3";

/** The sizes of the values in each response. */
const RESPONSES = [
  [],
  [1],
  Array.from({ length: 5_000 }, (_, i) => i % 90),
  [70_000],
  [1, 70_000, 70_000, 1],
  [],
];

test.each([7, 16_384, 65_537, 10_000_000])(
  "fragments responses that arrive in chunks of %i bytes",
  (step) => {
    const stream = Buffer.concat(
      RESPONSES.map((sizes, revision) => {
        const writer = new Writer().message(1, (header) => header.number(3, revision)).number(2, 1);
        for (const size of sizes)
          writer.message(11, (event) => event.message(2, (kv) => kv.bytes(5, Buffer.alloc(size))));
        return writer.frame();
      }),
    );
    const reader = new WatchFrameReader();
    const received: number[][] = [];
    let sizes: number[] = [];

    for (let at = 0; at < stream.length; at += step)
      for (const message of reader.push(stream.subarray(at, at + step))) {
        const { header, events, fragment } = decodeWatch(message);
        expect(message.length).toBeLessThan(71_000);
        expect(header.revision).toBe(received.length);
        sizes = sizes.concat(events.map(({ kv }) => kv.value.length));
        if (!fragment) received.push(sizes.splice(0));
      }

    expect(received).toEqual(RESPONSES);
  },
);
