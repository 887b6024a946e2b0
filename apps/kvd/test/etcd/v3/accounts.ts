// Random changes to users and roles, each followed by requests that show what the grants permit.

import type { Message, Method } from "./messages.ts";
import { prefix, type Dice } from "./requests.ts";
import type { ServerPair } from "./server-pair.ts";

const USERS = ["ann", "_bob", "a/../root"];
const ROLES = ["app", "guest", "..", "_a/b"];
/** In byte order. */
const KEYS = [
  "\0",
  "/",
  "/a",
  "/a\0",
  "/a*",
  "/a/",
  "/a/_x",
  "/a/b",
  "/a/b/c",
  "/a0",
  "a",
  "a/b",
  "\xc3",
  "\xc3\xa9",
  "\xff",
];

type Request = [Method, Message];

/** Enables authentication, so it must be the last scenario of a run. */
export async function compareAccounts(pair: ServerPair, dice: Dice, rounds: number): Promise<void> {
  const tokens = new Map<string, string[]>();
  const actAs = (name: string): void =>
    void ([pair.etcd.token = "", pair.kvd.token = ""] = tokens.get(name) ?? []);
  const logIn = async (name: string, password = "secret"): Promise<void> => {
    const responses = await pair.send("Authenticate", { name, password });
    tokens.set(
      name,
      responses.map(({ token }) => token),
    );
    for (const response of responses) response["token"] &&= "set";
    pair.check("Authenticate", { name }, responses);
  };
  const callAll = async (requests: Request[]): Promise<void> => {
    for (const [method, request] of requests) await pair.call(method, request);
  };

  await callAll(SETUP);
  for (const name of ["root", "cert", ...USERS]) await logIn(name);
  await logIn("blank", "");
  for (const name of ["anonymous", "ann", "root"]) {
    actAs(name);
    await callAll(WHILE_ENABLED);
  }
  for (const password of ["", "new"])
    for (const name of ["blank", "cert"]) {
      await pair.call("UserChangePassword", { name, password });
      await logIn(name, password);
    }

  for (let round = 0; round < rounds; round++) {
    actAs("root");
    const [user, role] = [dice.pick(USERS), dice.pick(ROLES)];
    await pair.call("RoleAdd", { name: role });
    const { perm = [] } = await pair.call("RoleGet", { role });
    await callAll(changesOf(dice, user, role, perm));
    actAs(user);
    await pair.call("UserGet", { name: dice.pick([user, ...USERS]) });
    await pair.call("RoleGet", { role });
    for (const [method, request] of dice.list(6, 6, () => probeOf(dice))) {
      const { error } = await pair.call(method, request);
      pair.note(`grants ${error === undefined ? "permit" : "deny"} ${method}`);
    }
  }

  actAs("root");
  await pair.call("AuthDisable", {});
  actAs("anonymous");
  await callAll([...WHILE_ENABLED.slice(1), ["Range", prefix("/a")]]);
}

const SETUP: Request[] = [
  ["DeleteRange", { key: "\0", range_end: "\0" }],
  ["AuthDisable", {}],
  ["AuthEnable", {}],
  ["RoleList", {}],
  ...["root", "root", "", ...USERS].map((name): Request => ["UserAdd", { name, password: "secret" }]),
  ["UserAdd", { name: "cert", options: { no_password: true } }],
  ["UserAdd", { name: "blank" }],
  ["AuthEnable", {}],
  ["UserGet", { name: "root" }],
  ["UserGrantRole", { user: "root", role: "root" }],
  ["RoleGet", { role: "root" }],
  ...["root", "root", ""].map((name): Request => ["RoleAdd", { name }]),
  ["RoleGrantPermission", { name: "root", perm: { permType: 2, ...prefix("/") } }],
  ["AuthEnable", {}],
];

const WHILE_ENABLED: Request[] = [
  ["AuthEnable", {}],
  ["RoleGet", { role: "root" }],
  ["RoleDelete", { role: "root" }],
  ["UserGet", { name: "root" }],
  ["UserRevokeRole", { name: "root", role: "root" }],
  ["UserDelete", { name: "root" }],
  ["UserDelete", { name: "missing" }],
  ["UserChangePassword", { name: "missing" }],
  ["UserGrantRole", { user: "missing", role: "missing" }],
  ["UserGrantRole", { user: "ann", role: "missing" }],
  ...[undefined, {}, { key: "a" }, { key: "a", range_end: "a" }].map((perm): Request => [
    "RoleGrantPermission",
    { name: "missing", perm },
  ]),
  ["UserList", {}],
  ["RoleList", {}],
];

function changesOf(dice: Dice, user: string, role: string, granted: Message[]): Request[] {
  const { key, range_end = "" } = granted.length > 0 && dice.chance(0.4) ? dice.pick(granted) : rangeOf(dice);
  // Go's sort reorders the ties of a long list.
  if (dice.chance(0.05) || granted.length > 10) return [["RoleDelete", { role }]];
  if (dice.chance(0.15)) return [["UserRevokeRole", { name: user, role }]];
  // etcd replaces only the first of the ranges that start at one key, and duplicates the others.
  const isShadowed =
    granted.filter((old) => old["key"] === key).findIndex((old) => (old["range_end"] ?? "") === range_end) >
    0;
  if (isShadowed || dice.chance(0.25)) return [["RoleRevokePermission", { role, key, range_end }]];
  return [
    ["RoleGrantPermission", { name: role, perm: { permType: dice.between(0, 2), key, range_end } }],
    ["UserGrantRole", { user, role }],
  ];
}

function probeOf(dice: Dice): Request {
  const prev_kv = dice.chance(0.3);
  const put = { key: dice.pick(KEYS), value: "v" };
  return dice.pick<Request>([
    ["Range", rangeOf(dice)],
    ["Put", { ...put, prev_kv }],
    ["DeleteRange", { ...rangeOf(dice), prev_kv }],
    ["Txn", { success: [{ request_put: put }], failure: [{ request_range: rangeOf(dice) }] }],
  ]);
}

function rangeOf(dice: Dice): Message {
  const at = dice.between(0, KEYS.length - 1);
  const key = KEYS[at]!;
  return dice.pick([
    { key },
    prefix(key),
    ...[1, dice.between(2, 6)].map((step) => ({ key, range_end: KEYS[at + step] ?? "\0" })),
  ]);
}
