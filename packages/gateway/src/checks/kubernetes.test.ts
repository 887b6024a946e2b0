import { expect, test } from "vitest";
import type { RangeRequest, RangeResponse } from "./etcd/messages.ts";
import { refuseKubernetes } from "./kubernetes.ts";

/** What is said in front of an etcd with these keys; "" is nothing. */
async function refusalBeside(...keys: readonly string[]): Promise<string> {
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
  return refuseKubernetes({ range }, "and that is that").then(
    () => "",
    (error: unknown) => String(error),
  );
}

test("a Kubernetes cluster is known by its keys, that of OpenShift too", async () => {
  expect(await refusalBeside("/registry/secrets/a/b")).toContain("(/registry/), and that is that");
  expect(await refusalBeside("/kubernetes.io/secrets/a/b")).toContain("(/kubernetes.io/), and that is that");
});

test("a directory of that name which v2 clients have made is none", async () => {
  expect(await refusalBeside(".kvd/d/registry/", "/registry/web", "/registry-of/x")).toBe("");
});
