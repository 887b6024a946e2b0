import { expect, test } from "vitest";
import { FairQueue } from "./fair-queue.ts";

/** Tasks that run until `finish` is called. */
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

test("an occasional caller does not wait for a frequent caller's backlog", async () => {
  const [queue, work] = [new FairQueue(), new Work()];
  const requested = Array.from({ length: 100 }, () => queue.take("often", work.on("often")));
  requested.push(queue.take("once", work.on("once")));

  for (let i = 0; i < 3; i++) await work.finish();

  expect(work.begun).toContain("once");
  while (work.begun.length < requested.length) await work.finish();
  await work.finish();
  await work.finish();
  await Promise.all(requested);
});

test("when full, evicts the newest task of the longest queue for another name", async () => {
  const [queue, work] = [new FairQueue(), new Work()];
  const often = Array.from({ length: 258 }, () => queue.take("often", work.on("often")));
  const rejected = expect(often.at(-1)).rejects.toMatchObject({ errorCode: 300 });

  await expect(queue.take("often", work.on("often"))).rejects.toMatchObject({ errorCode: 300 });
  await expect(queue.take(null, work.on("nobody"))).rejects.toMatchObject({ errorCode: 300 });
  const once = queue.take("once", work.on("once"));
  await rejected;
  while (work.begun.length < 258) await work.finish();
  await work.finish();
  await work.finish();

  await once;
  expect(work.begun.filter((name) => name === "once")).toHaveLength(1);
});
