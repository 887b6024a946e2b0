import { assert, property, constantFrom, pre, string } from "fast-check";
import { describe, expect, test } from "vitest";
import { installedBcrypt, plainBcrypt } from "./bcrypt-fallback.ts";
import { nativeBcrypt, Passwords, type Bcrypt } from "./passwords.ts";

/** A fake bcrypt that completes on demand and accepts only the password `right`. */
class SteppedBcrypt implements Bcrypt {
  readonly requested: string[] = [];
  readonly #finish: (() => void)[] = [];

  readonly hash = async (password: string): Promise<string> => {
    await this.#step(password);
    return `hash of ${password}`;
  };

  readonly verify = async (password: string): Promise<boolean> => {
    await this.#step(password);
    return password === "right";
  };

  get runningCount(): number {
    return this.#finish.length;
  }

  async finishAll(): Promise<void> {
    while (this.#finish.length > 0) {
      this.#finish.shift()?.();
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  #step(password: string): Promise<void> {
    this.requested.push(password);
    return new Promise((resolve) => this.#finish.push(resolve));
  }
}

/** Simulates a missing native package. */
const MISSING: Bcrypt = {
  hash: () => Promise.reject(new Error("Cannot find package")),
  verify: () => Promise.reject(new Error("Cannot find package")),
};

describe.each([
  ["native", nativeBcrypt],
  ["plain", plainBcrypt],
])("with etcd's hashes, %s", (_, bcrypt) => {
  // From the fixture v238-auth, written by etcd 2.3.8.
  test.each([
    ["rootpw", "$2a$10$RRfS.FAIrIwoaVtITRusR.1rzvpSORY2AaHxMV.JJskZcgsSTZsvm", true],
    ["rootpW", "$2a$10$RRfS.FAIrIwoaVtITRusR.1rzvpSORY2AaHxMV.JJskZcgsSTZsvm", false],
    ["alicepw", "$2a$10$cfl1F47xfYbGuyHdl.afde8p4kLUUG1yadZLbANPqksaowKfhueyW", true],
    ["", "", false],
    ["x", "no hash", false],
    ["x", "$2a$10$short", false],
  ])("%j against %j: %s", async (password, hash, isValid) => {
    expect(await new Passwords(bcrypt).verify(password, hash)).toBe(isValid);
  });

  test("creates a verifiable hash in etcd's format", async () => {
    const passwords = new Passwords(bcrypt);

    const hash = await passwords.hash("p:ä☃\0");

    expect(hash).toMatch(/^\$2a\$10\$[./0-9A-Za-z]{53}$/);
    expect(await passwords.verify("p:ä☃\0", hash)).toBe(true);
    expect(await passwords.verify("p:ä☃", hash)).toBe(false);
  });
});

test("falls back if the native bcrypt is not installed", async () => {
  const reasons: string[] = [];
  const passwords = new Passwords(installedBcrypt((reason) => reasons.push(reason), MISSING));

  const hash = await passwords.hash("secret");

  expect(await new Passwords(nativeBcrypt).verify("secret", hash)).toBe(true);
  expect(await passwords.verify("secret", hash)).toBe(true);
  expect(await passwords.verify("Secret", hash)).toBe(false);
  expect(reasons).toEqual(["Cannot find package"]);
});

test("caches a correct password per hash", async () => {
  const bcrypt = new SteppedBcrypt();
  const passwords = new Passwords(bcrypt);

  const first = passwords.verify("right", "old");
  await bcrypt.finishAll();

  expect(await first).toBe(true);
  expect(passwords.verify("right", "old")).toBe(true);
  expect(passwords.verify("right", "new")).toBeInstanceOf(Promise);
  await bcrypt.finishAll();
});

test("caches a wrong password per hash", async () => {
  const bcrypt = new SteppedBcrypt();
  const passwords = new Passwords(bcrypt);

  const first = passwords.verify("wrong", "hash");
  await bcrypt.finishAll();
  const second = passwords.verify("wrong", "hash");
  const third = passwords.verify("wrong", "another hash");
  await bcrypt.finishAll();

  expect([await first, await second, await third]).toEqual([false, false, false]);
  expect(bcrypt.requested).toEqual(["wrong", "wrong"]);
});

test("clients with the same credentials share a check", async () => {
  const bcrypt = new SteppedBcrypt();
  const passwords = new Passwords(bcrypt);

  const responses = Promise.all(Array.from({ length: 5 }, async () => passwords.verify("right", "hash")));
  await bcrypt.finishAll();

  expect(await responses).toEqual([true, true, true, true, true]);
  expect(bcrypt.requested).toEqual(["right"]);
});

test("runs two checks, queues 256 and rejects the next", async () => {
  const bcrypt = new SteppedBcrypt();
  const passwords = new Passwords(bcrypt);

  const responses = Array.from({ length: 258 }, async (_, i) => passwords.verify(`wrong ${i}`, "hash"));
  expect(bcrypt.runningCount).toBe(2);
  await expect(passwords.verify("one more", "hash")).rejects.toMatchObject({ errorCode: 300 });

  await bcrypt.finishAll();
  expect(new Set(await Promise.all(responses))).toEqual(new Set([false]));
  expect(bcrypt.requested).toHaveLength(258);
});

test("propagates a failure and frees its slot", async () => {
  let failures = 3;
  const passwords = new Passwords({
    hash: () => Promise.reject(new Error("unused")),
    verify: () => (failures-- > 0 ? Promise.reject(new Error("no library")) : Promise.resolve(true)),
  });

  for (let i = 0; i < 3; i++) await expect(passwords.verify("p", "h")).rejects.toThrow("no library");

  expect(await passwords.verify("p", "h")).toBe(true);
});

test("evicts the least recently used of 1,024 cached passwords", async () => {
  const requested: string[] = [];
  const passwords = new Passwords({
    hash: () => Promise.reject(new Error("unused")),
    verify: async (password) => requested.push(password) > 0,
  });
  const isKnown = (password: string): boolean => passwords.verify(password, "hash") === true;

  for (let i = 0; i < 1_024; i++) await passwords.verify(String(i), "hash");
  expect(isKnown("0")).toBe(true); // marks it as most recently used
  await passwords.verify("1024", "hash");

  expect(isKnown("0")).toBe(true);
  expect(isKnown("1")).toBe(false);
  expect(isKnown("1024")).toBe(true);
});

test("different password and hash pairs have different cache keys", async () => {
  const text = string({ unit: constantFrom("a", "\0", "$") });
  const hash = string({ unit: constantFrom("a", "$") });
  await assert(
    property(text, hash, text, hash, async (password, of, other, otherOf) => {
      pre(password !== other || of !== otherOf);
      const fresh = new Passwords({ ...nativeBcrypt, verify: () => Promise.resolve(true) });
      await fresh.verify(password, of);

      expect(fresh.verify(other, otherOf)).toBeInstanceOf(Promise);
    }),
  );
});
