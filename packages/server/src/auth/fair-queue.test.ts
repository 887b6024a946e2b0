import { expect, test } from "vitest";
import { Turns } from "./turns.ts";

/** Work that lasts until it is told to end. */
class Work {
  readonly begun: string[] = [];
  readonly #ends: (() => void)[] = [];

  on(name: string): () => Promise<void> {
    return () => {
      this.begun.push(name);
      return new Promise((resolve) => this.#ends.push(resolve));
    };
  }

  async finish(): Promise<void> {
    this.#ends.shift()?.();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

test("who asks once does not wait behind all of who asks often", async () => {
  const [turns, work] = [new Turns(), new Work()];
  const asked = Array.from({ length: 100 }, () => turns.take("often", work.on("often")));
  asked.push(turns.take("once", work.on("once")));

  for (let i = 0; i < 3; i++) await work.finish();

  expect(work.begun).toContain("once");
  while (work.begun.length < asked.length) await work.finish();
  await work.finish();
  await work.finish();
  await Promise.all(asked);
});

test("when too many wait, the last of the longest queue gives way to another name", async () => {
  const [turns, work] = [new Turns(), new Work()];
  const often = Array.from({ length: 258 }, () => turns.take("often", work.on("often")));
  const refused = expect(often.at(-1)).rejects.toMatchObject({ errorCode: 300 });

  await expect(turns.take("often", work.on("often"))).rejects.toMatchObject({ errorCode: 300 });
  await expect(turns.take(null, work.on("nobody"))).rejects.toMatchObject({ errorCode: 300 });
  const once = turns.take("once", work.on("once"));
  await refused;
  while (work.begun.length < 258) await work.finish();
  await work.finish();
  await work.finish();

  await once;
  expect(work.begun.filter((name) => name === "once")).toHaveLength(1);
});
