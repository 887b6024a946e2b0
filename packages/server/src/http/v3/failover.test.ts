// A client repeats a call that has failed over, so a call must lose that option once it has proposed a change.

import { expect, test } from "vitest";
import { bodyOf } from "../../../test/support/http/fake-request.ts";
import { V3Client } from "../../../test/support/http/v3-client.ts";
import { mayFailOver, setMayFailOver } from "../../propose/failover.ts";

const [key, value] = [btoa("/a"), btoa("1")];

test.each([false, true])("only a call without an effect may still fail over (auth: %s)", async (hasAuth) => {
  const { v3, root } = hasAuth ? await V3Client.withUsers() : { v3: await V3Client.start(), root: null };
  const marked: string[] = [];
  const call = async (path: string, body: object) => {
    const request = v3.requestOf(path, JSON.stringify(body), root === null ? {} : { authorization: root });
    setMayFailOver(request, true); // as for a gRPC call
    const response = await v3.handler(request);
    const text = await bodyOf(response);
    expect(response.status, `${path}: ${text}`).toBe(200);
    if (mayFailOver(request)) marked.push(path);
    return JSON.parse(text);
  };

  await call("/kv/put", { key, value });
  await call("/kv/range", { key });
  await call("/kv/txn", { success: [{ request_put: { key, value } }] });
  const { header } = await call("/kv/deleterange", { key });
  await call("/kv/compaction", { revision: header.revision });
  const lease = await call("/lease/grant", { TTL: 60 });
  const lock = await call("/lock/lock", { name: key, lease: lease.ID });
  await call("/lock/unlock", { key: lock.key });
  const { leader } = await call("/election/campaign", { name: key, lease: lease.ID, value });
  await call("/election/proclaim", { leader, value });
  await call("/election/resign", { leader });
  await call("/lease/revoke", { ID: lease.ID });
  await call("/auth/role/add", { name: "r" });
  await call("/auth/role/grant", { name: "r", perm: { key } });
  await call("/auth/user/add", { name: "u", options: { no_password: true } });
  await call("/auth/user/grant", { user: "u", role: "r" });
  await call("/auth/user/delete", { name: "u" });
  await call("/auth/role/delete", { role: "r" });
  const { member } = await call("/cluster/member/add", { peerURLs: ["http://127.0.0.1:3"], isLearner: true });
  await call("/cluster/member/update", { ID: member.ID, peerURLs: ["http://127.0.0.1:4"] });
  await call("/cluster/member/remove", { ID: member.ID });

  expect(marked).toEqual(["/kv/range"]);
});
