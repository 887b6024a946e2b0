// Runs pairwise combinations of clients, users, routes, timing, values and operations. A small model predicts
// the response and the resulting keys of each combination.

import process from "node:process";
import { expect, test } from "vitest";
import { coveringRows } from "../../../../testing/harness/covering-rows.ts";
import type { Row } from "../../../../testing/harness/covering-rows.ts";
import { callClient, callEtcdctl, callKvctl, callPlain } from "../../../../testing/harness/key-callers.ts";
import type { CallResult, Caller, KeyCall } from "../../../../testing/harness/key-callers.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { ChangingCluster, ROOT } from "../../../../testing/harness/changing-cluster.ts";
import type { Tree } from "../../../../testing/harness/changing-cluster.ts";

/** This seed includes a 1 MB write with a password that no member has verified yet. */
const DEFAULT_SEED = 2;
const SEED = Number(process.env["KV_SEED"] ?? DEFAULT_SEED);
/** The test needs 30 s of CPU time, which takes much longer on a busy machine. */
const TIMEOUT_MS = 600_000;
/**
 * A starting member holds a request for at most this long, and an election on a busy machine can take longer.
 */
const STARTUP_HOLD_MS = 7_000;
const TIMED_OUT = /^error 300$|has no leader/;
const hasOpenssl = isInstalled("openssl", ["version"]);

/**
 * The members and the proxy restart for each entry. The entries cover all pairs of engine, mTLS and
 * authentication.
 */
const SERVERS = {
  "kv engine": { engine: "kv", requiresClientCert: false, hasUsers: false },
  "kv engine, certificates, users": { engine: "kv", requiresClientCert: true, hasUsers: true },
  "node engine, users": { engine: "node", requiresClientCert: false, hasUsers: true },
  "node engine, certificates": { engine: "node", requiresClientCert: true, hasUsers: false },
} as const;

const CALLERS = {
  plain: callPlain,
  kvctl: callKvctl,
  "@kv/client": callClient,
  ...(isInstalled("etcdctl", ["--help"]) ? { etcdctl: callEtcdctl } : {}),
};

const VALUES = {
  empty: "",
  short: "ten bytes!",
  "70 KB": "0123456789".repeat(7_000),
  "1 MB": "0123456789".repeat(100_000),
  "not ASCII": 'grüße + 100% & "€" <😀> = ключ;',
};

const NAMES = { plain: "dir", odd: "ключ a+b%41&c=d;ü" };

const FACTORS = {
  server: keysOf(SERVERS),
  scheme: ["http", "https"],
  route: ["leader", "follower", "proxy"],
  moment: ["no leader yet", "first", "later"],
  /**
   * `no auth` means that authentication is disabled. Owners and guests can read and write under their
   * directory.
   */
  who: ["no auth", "root", "owner", "reader", "wrong password", "guest"],
  value: keysOf(VALUES),
  name: keysOf(NAMES),
  client: keysOf(CALLERS),
  operation: [
    "get",
    "list",
    "list with slash",
    "list all",
    "set",
    "swap by value",
    "swap by index",
    "post",
    "delete all",
    "poll",
    "stream",
    "refresh",
  ],
} as const;
type Combination = Row<typeof FACTORS>;

const EXCLUDED: readonly Partial<Combination>[] = [
  { client: "kvctl", operation: "refresh" },
  { client: "etcdctl", operation: "refresh" },
  { client: "kvctl", operation: "stream" },
  { client: "etcdctl", operation: "stream" },
  { route: "proxy", moment: "no leader yet" }, // the proxy fails requests until a member listens
  ...FACTORS.server.flatMap((server) =>
    FACTORS.who
      .filter((who) => (who === "no auth") === SERVERS[server].hasUsers)
      .map((who) => ({ server, who })),
  ),
];

/** The model of one combination: its initial keys, request, expected response and final keys. */
class Case {
  readonly row: Combination;
  readonly id: string;
  readonly dir: string;
  readonly file: string;
  readonly before: Tree;
  /** The modified index of `file`. */
  index = 0;
  readonly #value: string;

  constructor(row: Combination, id: string) {
    this.row = row;
    this.id = id;
    this.dir = `/${id}-${NAMES[row.name]}`;
    this.file = `${this.dir}/${NAMES[row.name]}`;
    this.#value = VALUES[row.value];
    const isReplaced = ["set", "swap by index", "poll", "stream"].includes(row.operation);
    this.before = {
      [`${this.dir}/_hidden`]: "hidden",
      [`${this.dir}/sub/deep`]: "deep",
      [this.file]: isReplaced ? "old" : this.#value,
    };
  }

  get password(): string {
    return `pass:wört of ${this.id}`;
  }

  get user(): Caller["user"] {
    const { who } = this.row;
    if (who === "no auth" || who === "guest") return null;
    return { name: this.id, password: who === "wrong password" ? "guessed" : this.password };
  }

  get call(): KeyCall {
    const { dir, file: key } = this;
    const value = this.#value;
    switch (this.row.operation) {
      case "get":
        return { kind: "get", key };
      case "list":
        return { kind: "list", key: dir, recursive: false };
      case "list with slash":
        return { kind: "list", key: `${dir}/`, recursive: false };
      case "list all":
        return { kind: "list", key: `${dir}/`, recursive: true };
      case "set":
        return { kind: "set", key, value };
      case "swap by value":
        // An empty prevValue is no condition, and a long one does not fit on a command line.
        return value === "" || value.length > 100_000
          ? { kind: "set", key: `${dir}/sub/deep`, value, prevValue: "deep" }
          : { kind: "set", key, value: "next", prevValue: value };
      case "swap by index":
        return { kind: "set", key, value, prevIndex: this.index };
      case "post":
        return { kind: "post", key: `${dir}/sub`, value };
      case "delete all":
        return { kind: "delete", key: `${dir}/sub` };
      case "poll":
        return { kind: "watch", key, after: this.index, count: 1 };
      case "stream":
        return { kind: "watch", key, after: this.index, count: 2 };
      case "refresh":
    }
    return { kind: "refresh", key, ttl: 5_000 };
  }

  /** The values that another client writes while this case watches the key. */
  get writes(): readonly string[] {
    if (this.row.operation === "poll") return [this.#value];
    return this.row.operation === "stream" ? [this.#value, "last"] : [];
  }

  /**
   * Owners, readers and guests have permissions for `dir/*`, which does not match `dir` without the slash.
   */
  get isAllowed(): boolean {
    const { who } = this.row;
    if (who === "no auth" || who === "root") return true;
    if (who === "wrong password") return false;
    const { key, kind } = this.call;
    const isRead = kind === "get" || kind === "list" || kind === "watch";
    return key.startsWith(`${this.dir}/`) && (isRead || who !== "reader");
  }

  get result(): CallResult {
    const { call, dir, file } = this;
    if (!this.isAllowed) return "error 110";
    if (call.kind === "get") return this.#value;
    if (call.kind === "watch") return this.writes;
    if (call.kind !== "list") return "done";
    // The v2 API hides names that start with an underscore, and kv's own clients list them.
    const listsHidden = this.row.client === "kvctl" || this.row.client === "@kv/client";
    const hidden = listsHidden ? [`${dir}/_hidden`] : [];
    return [file, ...hidden, `${dir}/sub`, ...(call.recursive ? [`${dir}/sub/deep`] : [])].toSorted();
  }

  get after(): Tree {
    const { before, call, file } = this;
    const written = this.writes.at(-1);
    if (written !== undefined) return { ...before, [file]: written };
    if (!this.isAllowed) return before;
    switch (call.kind) {
      case "set":
        return { ...before, [call.key]: call.value };
      case "post":
        return { ...before, [`${call.key}/N`]: call.value };
      case "refresh":
        return { ...before, [file]: `${before[file]} (ttl)` };
      case "delete": {
        const isLeft = (key: string): boolean => key !== call.key && !key.startsWith(`${call.key}/`);
        return Object.fromEntries(Object.entries(before).filter(([key]) => isLeft(key)));
      }
      case "get":
      case "list":
      case "watch":
    }
    return before;
  }
}

test.runIf(hasOpenssl)(
  `every pair produces the expected response and keys, seed ${SEED}`,
  { timeout: TIMEOUT_MS },
  async () => {
    const rows = coveringRows(FACTORS, { seed: SEED, excluded: EXCLUDED, decidedBy });
    const cases = rows.map((row, n) => new Case(row, `c${n}`));
    await using cluster = await ChangingCluster.start(SERVERS["kv engine"]);
    await prepare(cluster, cases);

    const mismatches: unknown[] = [];
    const runCase = async (one: Case): Promise<void> => {
      const sentMs = performance.now();
      const found = await outcomeOf(cluster, one);
      const isLate = performance.now() - sentMs >= STARTUP_HOLD_MS;
      if (isLate && one.row.moment === "no leader yet" && TIMED_OUT.test(String(found.result))) return;
      const expected = { result: one.result, members: [one.after, one.after] };
      try {
        expect(found).toStrictEqual(expected);
      } catch {
        mismatches.push({ ...one.row, found: shortened(found), expected: shortened(expected) });
      }
    };
    let hasUsers = false;
    for (const [name, server] of Object.entries(SERVERS)) {
      const of = (moment: Combination["moment"]): readonly Case[] =>
        cases.filter(({ row }) => row.server === name && row.moment === moment);
      if (server.hasUsers !== hasUsers)
        await cluster.api(server.hasUsers ? "PUT" : "DELETE", "/v2/auth/enable");
      hasUsers = server.hasUsers;
      await cluster.restart(server);
      await Promise.all(of("no leader yet").map(runCase));
      await cluster.serve(server);
      await forEachOf(of("first"), runCase);
      await forEachOf(of("later"), runCase);
    }

    expect(mismatches).toStrictEqual([]);
  },
);

/** A denied request exercises only the `who` factor. */
function decidedBy(row: Combination): "who" | null {
  return new Case(row, "").isAllowed ? null : "who";
}

/** Creates the users, roles and keys while authentication is disabled. */
async function prepare(cluster: ChangingCluster, cases: readonly Case[]): Promise<void> {
  const ownedBy = (...kinds: readonly Combination["who"][]): readonly string[] =>
    cases.filter(({ row }) => kinds.includes(row.who)).map(({ dir }) => `${dir}/*`);
  await cluster.api("PUT", "/v2/auth/users/root", { user: ROOT.name, password: ROOT.password });
  for (const role of ["guest", "owner", "reader"] as const) {
    const own = ownedBy(role, ...(role === "owner" ? (["wrong password"] as const) : []));
    const permissions = { kv: { read: own, write: role === "reader" ? [] : own } };
    await cluster.api("PUT", `/v2/auth/roles/${role}`, { role, permissions });
  }
  await forEachOf(cases, async (one) => {
    const { user, password, row } = one;
    if (user !== null) {
      const roles = [row.who === "wrong password" ? "owner" : row.who];
      await cluster.api("PUT", `/v2/auth/users/${one.id}`, { user: one.id, password, roles });
    }
    for (const [key, value] of Object.entries(one.before)) one.index = await cluster.put(key, value);
  });
}

async function outcomeOf(
  cluster: ChangingCluster,
  one: Case,
): Promise<{ readonly result: CallResult; readonly members: readonly Tree[] }> {
  const { route, scheme, client, moment } = one.row;
  const caller = { ...cluster.files, url: cluster.url(route, scheme), user: one.user };
  const call = CALLERS[client] ?? callPlain;
  if (moment === "later") await call(caller, { kind: "get", key: one.file });
  const pending = call(caller, one.call).catch(String);
  const written = (async () => {
    await cluster.published();
    for (const value of one.writes) await cluster.put(one.file, value);
  })();
  const [result] = await Promise.all([pending, written]);
  return { result, members: await cluster.trees(one.dir) };
}

const CONCURRENCY = 8;

/** Calls `work` for each item, with limited concurrency. */
async function forEachOf<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  const rest = items.values();
  const next = async (): Promise<void> => {
    for (const item of rest) await work(item);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, next));
}

/** Truncates long strings, to keep failure messages readable. */
function shortened(found: unknown): unknown {
  return JSON.parse(JSON.stringify(found), (_, value: unknown) =>
    typeof value === "string" && value.length > 200 ? `${value.slice(0, 20)}… (${value.length})` : value,
  );
}

function keysOf<T extends object>(object: T): readonly (keyof T & string)[] {
  return Object.keys(object) as (keyof T & string)[];
}
