import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { HttpHandler, HttpRequest } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { OwedAnswers } from "./owed-answers.ts";

const never: HttpHandler = () => new Promise(() => {});
const long: HttpHandler = () => ({ status: 200, headers: [], body: Readable.from(["a"]) });

/** With a clock that stands still. */
function setUp() {
  const owed = new OwedAnswers({ after: () => () => {} });
  const ask = async (method: string, handler: HttpHandler) =>
    owed.counting(handler)({ method } as HttpRequest);
  const longBody = async () => (await ask("PUT", long)).body as AsyncIterableIterator<string>;
  return { owed, ask, longBody };
}

function isOver(waiting: Promise<void>): Promise<boolean> {
  return Promise.race([waiting.then(() => true), nextTurn().then(() => nextTurn(false))]);
}

test("reads, and writes that were answered or have failed, hold no stop up", async () => {
  const { owed, ask } = setUp();
  void ask("GET", never);
  void ask("HEAD", never);
  await ask("PUT", () => ({ status: 200, headers: [], body: "" }));
  await expect(ask("PUT", () => Promise.reject(new Error("broken")))).rejects.toThrow("broken");

  expect(await isOver(owed.given())).toBe(true);
});

test("each long answer is owed until it is read or let go", async () => {
  const { owed, longBody } = setUp();
  const [read, dropped] = [await longBody(), await longBody()];
  const given = owed.given();

  expect(await text(read)).toBe("a");
  await read.return?.();
  expect(await isOver(given)).toBe(false);

  await dropped.return?.();
  expect(await isOver(given)).toBe(true);
});

test("who passes the last answer on is done before the stop goes on", async () => {
  const { owed, longBody } = setUp();
  const body = await longBody();
  const given = owed.given().then(() => "stopped");

  expect(await Promise.race([given, text(body).then(() => "passed on")])).toBe("passed on");
});
