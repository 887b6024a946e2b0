import { expect, test } from "vitest";
import { parseNodeId } from "@kv/raft";
import { PeerStatus } from "./peer-status.ts";

test("limits the log lines of a flapping peer and warns once a minute", () => {
  let nowMs = 0;
  const lines: string[] = [];
  const log = (message: string): void => void lines.push(message);
  const status = new PeerStatus(
    parseNodeId("1"),
    { now: () => nowMs, unixMs: () => nowMs, after: () => () => undefined },
    { debug: () => undefined, info: log, warn: log, error: log },
  );
  const flap = (): void => {
    status.activate();
    status.deactivate("gone");
  };

  for (let n = 0; n < 100; n++) flap();
  expect(lines).toHaveLength(10); // a burst, as after a process pause, causes no warning

  for (let n = 0; n < 100; n++) {
    nowMs += 100;
    flap();
  }
  expect(lines).toHaveLength(11);
  expect(lines.at(-1)).toMatch(/flapping/);

  nowMs += 50_000;
  flap();
  expect(lines.slice(11)).toEqual(["peer became active", "peer became inactive"]);
});
