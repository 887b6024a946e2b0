// Opens each kind of watch over HTTP, changes the accounts, and then writes a value that the watch matches.

import { setImmediate } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { useCheapBcrypt } from "../../../test/support/cheap-bcrypt.ts";
import { TestApi } from "../../../test/support/http/api.ts";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";

const WATCHES = [
  "/v2/keys/alice/a?wait=true",
  "/v2/keys/alice/a?wait=true&waitIndex=2",
  "/v2/keys/alice/?wait=true&recursive=true&stream=true",
  "/kv/watch?key=/alice/a",
];

const REVOCATIONS: [what: string, line: string, body?: object][] = [
  ["a removed user", "DELETE /v2/auth/users/alice"],
  ["a changed password", "PUT /v2/auth/users/alice", { user: "alice", password: "other" }],
  ["a revoked role", "PUT /v2/auth/users/alice", { user: "alice", revoke: ["alice"] }],
  ["a removed role", "DELETE /v2/auth/roles/alice"],
  [
    "a revoked permission",
    "PUT /v2/auth/roles/alice",
    { role: "alice", revoke: { kv: { read: ["/alice/*"] } } },
  ],
];

/** Opens a watch. `text` resolves when its body has ended or has delivered the secret. */
async function open(api: TestApi, url: string, user?: string): Promise<{ text: Promise<string> }> {
  const headers = user === undefined ? {} : { authorization: `Basic ${btoa(`${user}:secret`)}` };
  const { status, body } = await api.handler(fakeRequest("GET", url, { headers }));
  if (!(body instanceof Object && Symbol.asyncIterator in body)) throw new Error(`no stream: ${status}`);
  const read = async (): Promise<string> => {
    let text = "";
    for await (const chunk of body) {
      text += Buffer.from(chunk).toString();
      if (text.includes("hunter2")) break;
    }
    return text;
  };
  return { text: read() };
}

/** Lets the member run its deferred work until `text` resolves. No timer becomes due. */
async function settled(api: TestApi, text: Promise<string>): Promise<string> {
  for (;;) {
    api.clock.advance(0);
    const result = await Promise.race([text, setImmediate(null)]);
    if (result !== null) return result;
  }
}

const writeSecret = (api: TestApi) => api.send("PUT /v2/keys/alice/a?value=hunter2", undefined, "root");

describe.each([0, 3] as const)("at feature level %i", (level) => {
  describe.each(WATCHES)("%s", (url) => {
    test.each(REVOCATIONS)("sends nothing after %s", async (_what, line, body?: object) => {
      using _ = useCheapBcrypt();
      await using api = await TestApi.start(level);
      await api.enableAuth();
      const { text } = await open(api, url, "alice");

      expect((await api.send(line, body, "root"))[0]).toBe(200);
      await writeSecret(api);

      expect(await settled(api, text)).not.toContain("hunter2");
    });

    test("ends without an event when authentication is enabled", async () => {
      await using api = await TestApi.start(level);
      const { text } = await open(api, url);

      await api.enableAuth();

      expect(await settled(api, text)).not.toContain("action");
    });

    test("continues after a change that leaves its permission", async () => {
      await using api = await TestApi.start(level);
      await api.enableAuth();
      const { text } = await open(api, url, "alice");

      const grant = api.send("PUT /v2/auth/users/alice", { user: "alice", grant: ["guest"] }, "root");
      await Promise.all([grant, api.send("DELETE /v2/auth/roles/guest", undefined, "root")]);
      await writeSecret(api);

      expect(await settled(api, text)).toContain("hunter2");
    });
  });
});
