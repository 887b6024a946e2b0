import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { TOKEN_KEY_PATH } from "../../entries/auth-paths.ts";
import { V3Client } from "../../../test/support/http/v3-client.ts";

const rotate = (v3: V3Client) => v3.admin("POST /kv/auth/rotate-key");

test("a rotation revokes all tokens, also those of open watches, and users can log in again", async () => {
  const { v3, alice } = await V3Client.withUsers();
  const create = JSON.stringify({ create_request: { key: btoa("/alice/a") } });
  const { body } = await v3.handler(v3.requestOf("/watch", create, { authorization: alice }));
  const watch = (body as AsyncIterable<Uint8Array | string>)[Symbol.asyncIterator]();
  await watch.next();

  await rotate(v3);
  await rotate(v3); // without a key

  expect(JSON.parse(String((await watch.next()).value))).toMatchObject({ error: { code: 14 } });
  expect(await v3.post("/kv/range", { key: "/alice/a" }, await v3.login("alice"))).toMatchObject({
    status: 200,
  });
  expect(await v3.post("/kv/range", { key: "/alice/a" }, alice)).toMatchObject({ code: 16 });
});

test("a backup has no present or past signing key, even if the key changes during it", async () => {
  const { v3 } = await V3Client.withUsers();
  const { server } = v3.api;
  const keys = [server.peek(TOKEN_KEY_PATH)];
  const renew = async () => {
    await rotate(v3);
    await v3.login("root");
    keys.push(server.peek(TOKEN_KEY_PATH));
  };
  await renew();
  const chunks = server.maintenance.openBackup({ record: false });
  await renew();
  const backup = await text(chunks);

  expect(new Set(keys).size).toBe(3);
  expect(keys.filter((key) => backup.includes(key!))).toEqual([]);
  expect(JSON.parse(backup.split("\n")[1]!).Root.Children[0].Children).not.toHaveProperty("token_key");
});
