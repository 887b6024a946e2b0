import { ClientError, type Client } from "@kv/client";
import { expect, test } from "vitest";
import { exportSubtree } from "./format.ts";

const file = (key: string) => ({ key, dir: false, value: "v", ttl: null, expiration: null });

/** A client whose first `failures` listings break after one node. */
function interrupted(failures: number): Client {
  let listings = 0;
  const keys = {
    getMany: async () => [{ ...file("/d"), dir: true }],
    async *list() {
      yield file("/d/a");
      if (listings++ < failures) throw new ClientError("E_CONNECTION", "connection reset");
      yield file("/d/b");
    },
  };
  return { features: async () => ({ features: ["list"] }), keys } as unknown as Client;
}

test("repeats an interrupted listing, and never returns part of one", async () => {
  const options = { quorum: false, signal: undefined };

  expect((await exportSubtree(interrupted(2), "/d", options)).map(({ key }) => key)).toEqual([
    "",
    "/a",
    "/b",
  ]);
  await expect(exportSubtree(interrupted(3), "/d", options)).rejects.toMatchObject({ code: "E_CONNECTION" });
});
