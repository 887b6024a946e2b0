import { parseNodeId } from "@kv/raft/codec";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { TransportError } from "./errors.ts";
import { decodeMembersJson } from "./members-json.ts";

// Recorded from etcd 2.3.8.
const RECORDED =
  '[{"id":3231065500987551409,"peerURLs":["http://127.0.0.1:22212"]},{"id":14926168586145543212,' +
  '"peerURLs":["http://127.0.0.1:22202"],"name":"A","clientURLs":["http://127.0.0.1:22200"]}]\n';

test("reads IDs above 2^53 exactly", () => {
  const members = decodeMembersJson(RECORDED);

  expect(members).toEqual([
    { id: "2cd70cf44861eeb1", name: "", peerUrls: ["http://127.0.0.1:22212"], clientUrls: [] },
    {
      id: "cf24673f32ccb42c",
      name: "A",
      peerUrls: ["http://127.0.0.1:22202"],
      clientUrls: ["http://127.0.0.1:22200"],
    },
  ]);
});

test("reads arbitrary members", async () => {
  const id = fc.bigInt({ min: 1n, max: (1n << 64n) - 1n }).map((value) => parseNodeId(value.toString(16)));
  const urls = fc.array(fc.string());
  const member = fc.record({ id, name: fc.string({ unit: "grapheme" }), peerUrls: urls, clientUrls: urls });
  await fc.assert(
    fc.property(fc.uniqueArray(member, { selector: (one) => one.id }), (members) => {
      const items = members.map(({ id: hex, name, peerUrls: peerURLs, clientUrls: clientURLs }) => {
        const rest = JSON.stringify({ name, peerURLs, clientURLs });
        return `{"id":${BigInt(`0x${hex}`)},${rest.slice(1)}`;
      });

      expect(decodeMembersJson(`[${items.join()}]`)).toEqual(members);
    }),
  );
});

test.each([
  "",
  "{}",
  "null",
  "[1]",
  "[null]",
  "[{}]",
  '[{"id":"8e9e05c52164694d"}]',
  '[{"id":1.5}]',
  '[{"id":-1}]',
  '[{"id":1e3}]',
  '[{"id":18446744073709551616}]',
  '[{"id":123456789012345678901}]',
  '[{"id":1,"peerURLs":[2]}]',
  '[{"id":1,"peerURLs":"http://a"}]',
])("rejects %j", (json) => {
  expect(() => decodeMembersJson(json)).toThrow(TransportError);
});

test("ignores unknown fields", () => {
  const json = '[{"id":1,"peerURLs":["http://a:1"],"isLearner":false,"more":{"x":[1]}}]';

  expect(decodeMembersJson(json)).toEqual([{ id: "1", name: "", peerUrls: ["http://a:1"], clientUrls: [] }]);
});
