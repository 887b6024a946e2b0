import { expect, test } from "vitest";
import type { RangeRequest, RangeResponse } from "../etcd/messages.ts";
import { assertNoKubernetes } from "./kubernetes.ts";

/** Returns the error for an etcd that holds these keys, or "" if there is none. */
async function errorWithKeys(...keys: readonly string[]): Promise<string> {
  const range = ({ key, end }: RangeRequest): Promise<RangeResponse> => {
    const found = keys
      .map((name) => Buffer.from(name))
      .filter((name) => {
        const order = Buffer.compare(name, key);
        return end === null ? order === 0 : order >= 0 && Buffer.compare(name, end) < 0;
      });
    return Promise.resolve({
      header: { revision: 5, raftTerm: 1 },
      kvs: [],
      more: false,
      count: found.length,
    });
  };
  return assertNoKubernetes({ range }, "some hint").then(
    () => "",
    (error: unknown) => String(error),
  );
}

test("detects Kubernetes and OpenShift keys", async () => {
  expect(await errorWithKeys("/registry/secrets/a/b")).toContain("(/registry/), some hint");
  expect(await errorWithKeys("/kubernetes.io/secrets/a/b")).toContain("(/kubernetes.io/), some hint");
});

test("accepts a /registry directory that v2 clients created", async () => {
  expect(await errorWithKeys(".kvd/d/registry/", "/registry/web", "/registry-of/x")).toBe("");
});
