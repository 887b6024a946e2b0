import { beforeEach, describe, expect, test } from "vitest";
import { Gate } from "./cutover.ts";
import { ControlKeys } from "./cache/control-keys.ts";

const HELD_AT = 7;

let reported: (number | string)[];
let isRegistered: boolean;
let controlKeys: ControlKeys;
let gate: Gate;
beforeEach(() => {
  reported = [];
  isRegistered = true;
  controlKeys = new ControlKeys();
  gate = newGate(60_000);
});

function newGate(timeoutMs: number): Gate {
  return new Gate({
    timeoutMs,
    isRegistered: () => isRegistered,
    onDrained: (heldAt) => reported.push(heldAt),
    onSwitch: (api) => reported.push(api),
  });
}

function follow(change: Partial<Pick<ControlKeys, "servesV2" | "heldAt">>): void {
  gate.follow(Object.assign(controlKeys, change));
}

describe("Gate", () => {
  test("reports drained after the last request leaves, and blocks new requests until the hold ends", async () => {
    expect(gate.enter()).toBe("v3");
    expect(gate.enter()).toBe("v3");
    follow({ heldAt: HELD_AT });
    const waiting = gate.enter();
    gate.leave();
    expect(reported).toStrictEqual([]);
    gate.leave();
    expect(reported).toStrictEqual([HELD_AT]);

    follow({ heldAt: 0, servesV2: true });

    expect(await waiting).toBe("v2");
    expect(reported).toStrictEqual([HELD_AT, "v2"]);
  });

  test("reports drained immediately if idle, once per hold", () => {
    follow({ heldAt: HELD_AT });
    follow({ heldAt: HELD_AT });
    follow({ heldAt: 0 });
    follow({ heldAt: HELD_AT + 1 });

    expect(reported).toStrictEqual([HELD_AT, HELD_AT + 1]);
  });

  test("rejects a request that is held past the timeout", async () => {
    gate = newGate(1);
    follow({ heldAt: HELD_AT });

    expect(await gate.enter()).toBeNull();
    // A rejected request does not count as in flight.
    follow({ heldAt: HELD_AT + 1 });
    expect(reported).toStrictEqual([HELD_AT, HELD_AT + 1]);
  });

  test("serves v3 but does not proxy to v2 while the gateway is unregistered", () => {
    isRegistered = false;
    expect(gate.enter()).toBe("v3");
    follow({ servesV2: true });
    expect(gate.enter()).toBeNull();
  });

  test("aborts `switched` on a switch but not on a hold", () => {
    const { switched } = gate;
    follow({ heldAt: HELD_AT });
    expect(switched.aborted).toBe(false);
    follow({ heldAt: 0, servesV2: true });
    expect(switched.aborted).toBe(true);
    expect(gate.switched.aborted).toBe(false);
  });
});
