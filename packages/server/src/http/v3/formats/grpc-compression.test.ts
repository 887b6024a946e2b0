import { randomBytes } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { PUT_REQUEST } from "../../../entries/v3/key-messages.ts";
import { encodeFrame } from "../../../entries/v3/protobuf.ts";
import { DEFAULT_LIMITS } from "../../../entries/v3/v3-limits.ts";
import { call, listen, ok, roundTrip, unary } from "../../../../../http/test/support/grpc-listener.ts";
import { GRPC_FORMAT } from "./grpc-format.ts";

const MESSAGE_MAX_BYTES = 2 * 1024 * 1024;
const GZIP = { "grpc-encoding": "gzip" };

/** Responds with the lengths of the values. `/limited` accepts 100 bytes. */
const lengths: HttpHandler = async (request) => {
  const puts = [];
  try {
    if (request.path === "/stream")
      for await (const batch of await GRPC_FORMAT.readAll(request, PUT_REQUEST, (all) => all))
        puts.push(...batch);
    else
      puts.push(
        await GRPC_FORMAT.readOne(request, PUT_REQUEST, {
          ...DEFAULT_LIMITS,
          ...(request.path === "/limited" && { messageBytes: 100 }),
        }),
      );
  } catch (error) {
    return GRPC_FORMAT.fail(error as never, 200);
  }
  return ok(puts.map(({ value }) => value.length).join());
};

/** Responds with the key, after other calls have had time to arrive. */
const echo: HttpHandler = async (request) => {
  const { key } = await GRPC_FORMAT.readOne(request, PUT_REQUEST, DEFAULT_LIMITS);
  await setImmediate();
  return ok(key);
};

const put = (length: number) => encodeFrame(PUT_REQUEST, { value: "x".repeat(length) });

function framed(flag: number, payload: Buffer): Buffer {
  const frame = Buffer.concat([Buffer.of(flag, 0, 0, 0, 0), payload]);
  frame.writeUInt32BE(payload.length, 1);
  return frame;
}

const compressed = (length: number) => framed(1, gzipSync(put(length).subarray(5)));

test("reads compressed and plain messages", async () => {
  const session = (await listen(lengths)).dial();
  const send = async (path: string, ...frames: Buffer[]) =>
    String((await unary(session, path, Buffer.concat(frames), GZIP)).body);

  expect(await send("/unary", compressed(MESSAGE_MAX_BYTES - 4))).toBe(String(MESSAGE_MAX_BYTES - 4));
  expect(await send("/unary", put(3))).toBe("3");
  expect(await send("/stream", put(1), compressed(2), compressed(900_000), put(4))).toBe("1,2,900000,4");
});

test("concurrent messages of several chunks keep their own values", async () => {
  const session = (await listen(echo)).dial();
  const keys = Array.from({ length: 12 }, (_, n) => randomBytes(n < 10 ? 70_000 : 600_000).toString("hex"));

  const responses = await Promise.all(
    keys.map((key, n) => {
      const plain = encodeFrame(PUT_REQUEST, { key });
      return unary(session, "/", n % 5 === 0 ? plain : framed(1, gzipSync(plain.subarray(5))), GZIP);
    }),
  );

  expect(responses.map(({ body }, n) => String(body) === keys[n])).not.toContain(false);
});

test("messages whose last chunks arrive together keep their own values", async () => {
  const session = (await listen(echo)).dial();
  const keys = Array.from({ length: 8 }, () => randomBytes(1_000).toString("hex"));
  const calls = keys.map((key) => ({ ...call(session, "/"), frame: encodeFrame(PUT_REQUEST, { key }) }));
  for (const { stream, frame } of calls) stream.write(frame.subarray(0, 1_000));
  await roundTrip(session);

  for (const { stream, frame } of calls) stream.end(frame.subarray(1_000));
  const responses = await Promise.all(calls.map(({ result }) => result()));

  expect(responses.map(({ body }, n) => String(body) === keys[n])).not.toContain(false);
});

test.each([
  ["/unary", compressed(MESSAGE_MAX_BYTES - 3), GZIP, "8", /after decompression larger than max/],
  ["/stream", compressed(MESSAGE_MAX_BYTES - 3), GZIP, "8", /after decompression larger than max/],
  ["/limited", compressed(101), GZIP, "8", /after decompression larger than max/],
  ["/unary", framed(1, Buffer.from("plain")), GZIP, "13", /failed to decompress/],
  ["/unary", compressed(1), {}, "13", /compressed flag set with identity/],
  ["/unary", compressed(1), { "grpc-encoding": "snappy" }, "12", /not installed for grpc-encoding "snappy"/],
  ["/stream", framed(2, Buffer.alloc(0)), GZIP, "13", /unexpected payload format 2/],
])("rejects an invalid message for %s (%#)", async (path, frame, headers, status, text) => {
  const { fields } = await unary((await listen(lengths)).dial(), path, frame, headers);

  expect(fields).toMatchObject({ "grpc-status": status, "grpc-message": expect.stringMatching(text) });
});
