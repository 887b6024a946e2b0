// Enables v2 authentication for the operations that send a password.

import { keys } from "../../testing/harness/keys.ts";
import { until } from "../../testing/harness/until.ts";
import { GATE_PATH } from "./gate.ts";
import { LightClient } from "./light-client.ts";
import { SMALL } from "./operations.ts";

const USER = "bench";
const PASSWORD = "bench-password";

/** The request header of a user who may read and write the benchmark's keys. */
export const AUTHORIZATION = `Authorization: Basic ${btoa(`${USER}:${PASSWORD}`)}`;

/** Creates the user, and limits guests to the start barrier. @throws {Error} if guests can still read keys. */
export async function requirePassword(url: string): Promise<void> {
  await using client = new LightClient(url, 1);
  const headers = { "content-type": "application/json" };
  const create = (path: string, json?: object) =>
    client.send({ method: "PUT", path: `/v2/auth/${path}`, headers, body: JSON.stringify(json) });
  // etcd rejects these routes until it has determined the cluster version.
  await until("the auth API", () => create("users/root", { user: "root", password: PASSWORD }));
  for (const [role, path] of Object.entries({ guest: GATE_PATH, [USER]: `${SMALL.directory}/*` }))
    await create(`roles/${role}`, { role, permissions: { kv: { read: [path], write: [path] } } });
  await create(`users/${USER}`, { user: USER, password: PASSWORD, roles: [USER] });
  await create("enable");
  const { status } = await keys("GET", url, `${SMALL.directory}/0`);
  if (status !== 401) throw new Error(`a read without a password returned ${status}`);
}
