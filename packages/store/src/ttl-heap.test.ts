import * as fc from "fast-check";
import { expect, test } from "vitest";
import { newDirectory, StoreNode } from "./node.ts";
import { TtlHeap } from "./ttl-heap.ts";

const root = newDirectory("", null, 0);

function expiring(name: string, expiration: number, modifiedIndex: number): StoreNode {
  const node = new StoreNode(name, root, modifiedIndex, "", null);
  node.expiration = BigInt(expiration);
  return node;
}

function drain(heap: TtlHeap): string[] {
  const names: string[] = [];
  for (let node = heap.top(); node !== null; node = heap.top()) {
    heap.remove(node);
    names.push(node.name);
  }
  return names;
}

test("orders by expiration, modifiedIndex and path, regardless of insertion order", async () => {
  const nodes = [
    expiring("d", 5, 1),
    expiring("b", 2, 7),
    expiring("a", 2, 3),
    expiring("c2", 3, 4),
    expiring("c1", 3, 4),
  ];
  await fc.assert(
    fc.property(fc.shuffledSubarray(nodes, { minLength: nodes.length }), (order) => {
      const heap = new TtlHeap();
      for (const node of order) heap.add(node);
      expect(drain(heap)).toEqual(["a", "b", "c1", "c2", "d"]);
    }),
  );
});

test("keeps the heap invariant under random adds and removes", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.integer({ min: 1, max: 9 }), fc.nat(30)), { maxLength: 60 }),
      (steps) => {
        const heap = new TtlHeap();
        const inside: StoreNode[] = [];
        steps.forEach(([expiration, pick], step) => {
          const victim = inside[pick];
          if (victim === undefined) {
            const node = expiring(`n${step}`, expiration, step);
            inside.push(node);
            heap.add(node);
          } else {
            inside.splice(pick, 1);
            heap.remove(victim);
          }
          heap.checkInvariants();
          expect(heap.size).toBe(inside.length);
        });
      },
    ),
  );
});

test("ignores the removal of a node that is not in the heap", () => {
  const heap = new TtlHeap();
  heap.add(expiring("a", 1, 1));

  heap.remove(expiring("b", 1, 1));

  expect(drain(heap)).toEqual(["a"]);
});

test("sifts up the node that replaces a removed one", () => {
  const heap = new TtlHeap();
  // The heap is 1 | 10 2 | 11 12 3 4. Removing 11 moves 4 under 10.
  const nodes = [1, 10, 2, 11, 12, 3, 4].map((expiration) => expiring(`n${expiration}`, expiration, 1));
  for (const node of nodes) heap.add(node);

  for (const node of nodes) if (node.name === "n11") heap.remove(node);

  heap.checkInvariants();
  expect(drain(heap)).toEqual(["n1", "n2", "n3", "n4", "n10", "n12"]);
});
