// What guests may do after `PUT /v2/auth/enable`.

import { expect, test } from "vitest";
import { useCheapBcrypt } from "../../../test/support/cheap-bcrypt.ts";
import { TestApi } from "../../../test/support/http/api.ts";

const ALL = { kv: { read: ["/*"], write: ["/*"] } };

type Step = readonly [line: string, body?: object];

const ENABLE: Step = ["PUT /v2/auth/enable"];
const DISABLE: Step = ["DELETE /v2/auth/enable"];
const CREATE_EMPTY: Step = ["PUT /v2/auth/roles/guest", { role: "guest" }];
const CREATE_OPEN: Step = ["PUT /v2/auth/roles/guest", { role: "guest", permissions: ALL }];
const GRANT_ALL: Step = ["PUT /v2/auth/roles/guest", { role: "guest", grant: ALL }];

test.each<[level: 0 | 3, what: string, status: number, steps: Step[]]>([
  [0, "as in etcd 2", 200, []],
  [0, "as in etcd 2, after an earlier enable", 200, [ENABLE, DISABLE]],
  [0, "if an empty role has replaced that of an earlier enable", 401, [ENABLE, DISABLE, CREATE_EMPTY]],
  [3, "by default", 401, []],
  [3, "after an earlier enable", 401, [ENABLE, DISABLE]],
  [3, "with the role of an earlier enable at level 0", 401, [CREATE_OPEN, ENABLE, DISABLE]],
  [
    3,
    "with a role that the operator has just created",
    200,
    [ENABLE, DISABLE, ["DELETE /v2/auth/roles/guest"], CREATE_OPEN],
  ],
  [3, "with the operator's earlier grant", 200, [ENABLE, GRANT_ALL, DISABLE]],
])("at level %i, %s, a guest gets %i", async (level, _what, status, steps) => {
  using _ = useCheapBcrypt();
  await using api = await TestApi.start(level);
  await api.send("PUT /v2/auth/users/root", { user: "root", password: "secret" });

  for (const [line, body] of [...steps, ENABLE])
    expect((await api.send(line, body, "root"))[0]).toBeLessThan(300);

  expect((await api.send("GET /v2/keys/"))[0]).toBe(status);
});
