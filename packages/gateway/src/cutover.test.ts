import { beforeEach, describe, expect, test } from "vitest";
import { Gate } from "./gate.ts";
import { Notices } from "./notices.ts";

const HELD_AT = 7;

let told: (number | string)[];
let isWaitedFor: boolean;
let notices: Notices;
let gate: Gate;
beforeEach(() => {
  told = [];
  isWaitedFor = true;
  notices = new Notices();
  gate = newGate(60_000);
});

function newGate(timeoutMs: number): Gate {
  return new Gate({
    timeoutMs,
    isWaitedFor: () => isWaitedFor,
    onStill: (heldAt) => told.push(heldAt),
    onSwitch: (api) => told.push(api),
  });
}

function follow(change: Partial<Pick<Notices, "servesV2" | "heldAt">>): void {
  gate.follow(Object.assign(notices, change));
}

describe("a gate", () => {
  test("tells that nobody is inside when the last one has left, and lets nobody in before the end", async () => {
    expect(gate.enter()).toBe("v3");
    expect(gate.enter()).toBe("v3");
    follow({ heldAt: HELD_AT });
    const waiting = gate.enter();
    gate.leave();
    expect(told).toStrictEqual([]);
    gate.leave();
    expect(told).toStrictEqual([HELD_AT]);

    follow({ heldAt: 0, servesV2: true });

    expect(await waiting).toBe("v2");
    expect(told).toStrictEqual([HELD_AT, "v2"]);
  });

  test("tells it at once when nobody is inside, and again for the next hold", () => {
    follow({ heldAt: HELD_AT });
    follow({ heldAt: HELD_AT });
    follow({ heldAt: 0 });
    follow({ heldAt: HELD_AT + 1 });

    expect(told).toStrictEqual([HELD_AT, HELD_AT + 1]);
  });

  test("refuses who has waited for too long", async () => {
    gate = newGate(1);
    follow({ heldAt: HELD_AT });

    expect(await gate.enter()).toBeNull();
    // Who was refused is not inside.
    follow({ heldAt: HELD_AT + 1 });
    expect(told).toStrictEqual([HELD_AT, HELD_AT + 1]);
  });

  test("passes nothing on to v2 while nobody would wait for it, but serves v3", () => {
    isWaitedFor = false;
    expect(gate.enter()).toBe("v3");
    follow({ servesV2: true });
    expect(gate.enter()).toBeNull();
  });

  test("ends what was begun elsewhere with each switch, and with nothing else", () => {
    const { switched } = gate;
    follow({ heldAt: HELD_AT });
    expect(switched.aborted).toBe(false);
    follow({ heldAt: 0, servesV2: true });
    expect(switched.aborted).toBe(true);
    expect(gate.switched.aborted).toBe(false);
  });
});
