import { compareText } from "@kv/shared/byte-strings";
import { Store } from "@kv/store";
import { boundsOf, includes, pathOfKey } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { AuthRecords } from "../accounts/auth-records.ts";
import { exportAccounts, importAccounts, type EtcdAccounts, type EtcdUser } from "./etcd-accounts.ts";
import { coversPath } from "../accounts/key-patterns.ts";
import { rangeAccessOf } from "../access/role-ranges.ts";

const KEYS = [
  "\0",
  "/",
  "/a",
  "/a\0",
  "/a*",
  "/a/",
  "/a/..",
  "/a/.x",
  "/a/_x",
  "/a0",
  "a",
  "é",
  "😀",
  "\udcff",
];
const NAMES = ["guest", "a", "a/", "a/../root", ".", "..", "_a", "x2e", "\uffff", "😀"];
const ROOT: EtcdUser = { name: "root", password: "hash", roles: ["root"], options: { noPassword: false } };

const newStore = () => new Store({ namespaces: ["/0", "/1"], now: () => 0n });

/** Returns the keys that etcd lets a user read (0) or write (1). */
function permitted({ roles }: EtcdAccounts, user: EtcdUser, type: number): string[] {
  const grants = roles
    .flatMap((role) => (user.roles.includes(role.name) ? role.keyPermission : []))
    .filter(({ permType, key }) => key !== "" && (permType === type || permType === 2));
  return KEYS.filter((key) => grants.some((grant) => includes(boundsOf(grant), key)));
}

test("imported accounts permit what they did in etcd, also after an export", async () => {
  const [name, key] = [fc.constantFrom(...NAMES), fc.constantFrom("", ...KEYS)];
  const byName = { selector: (item: { name: string }) => item.name, maxLength: 6 };
  const anyRole = fc.record({
    name,
    keyPermission: fc.array(fc.record({ permType: fc.nat(3), key, rangeEnd: key })),
  });
  const anyUser = fc.record({
    name,
    password: fc.constantFrom("", "hash"),
    roles: fc.shuffledSubarray(NAMES),
    options: fc.constantFrom(undefined, { noPassword: true }),
  });
  const property = fc.property(
    fc.boolean(),
    fc.uniqueArray(anyUser, byName),
    fc.uniqueArray(anyRole, byName),
    (isEnabled, users, roles) => {
      const [store, given] = [newStore(), { isEnabled, users: [ROOT, ...users], roles }];
      importAccounts(store, given);
      const [records, back] = [new AuthRecords(store), exportAccounts(store)];
      expect(back.isEnabled).toBe(isEnabled);
      expect(back.users.map((user) => user.name)).toEqual(
        given.users.map((user) => user.name).toSorted(compareText),
      );
      expect(back.roles.map((role) => role.name)).toEqual(
        [ROOT, ...roles].map((role) => role.name).toSorted(compareText),
      );
      for (const role of roles) expect(records.role(role.name)?.permissions).toEqual({ read: [], write: [] });
      for (const list of [
        ...back.users.map((user) => user.roles),
        ...back.roles.map((role) => role.keyPermission.map((grant) => grant.key)),
      ])
        expect(list).toEqual(list.toSorted(compareText));
      for (const user of users) {
        const copy = back.users.find((other) => other.name === user.name)!;
        const noPassword = user.options !== undefined;
        expect(copy).toMatchObject({ password: noPassword ? "" : user.password, options: { noPassword } });
        const access = rangeAccessOf(records.user(user.name)!.roles!.map((role) => records.role(role)));
        for (const [type, set] of [access?.read, access?.write].entries()) {
          expect(KEYS.filter((one) => set?.covers({ key: one, rangeEnd: "" }))).toEqual(
            permitted(given, user, type),
          );
          expect(permitted(back, copy, type)).toEqual(permitted(given, user, type));
        }
      }
    },
  );
  await fc.assert(property, { seed: 1 });
});

test("exported patterns permit the same v3 keys", async () => {
  const patterns = fc.subarray(["*", "/a", "/a*", "/a/*", "/a/.*", "/a/_*", "/a/~*", "/~rel*", "a*"], {
    maxLength: 3,
  });
  const property = fc.property(patterns, patterns, (read, write) => {
    const store = newStore();
    const set = (path: string, record: object) =>
      store.set(path, { dir: false, value: JSON.stringify(record), expiration: null, refresh: false });
    set("/2/roles/r", { role: "r", permissions: { kv: { read, write } } });
    set("/2/users/_u", { user: "_u", password: "hash", roles: ["r", "deleted"] });
    const accounts = exportAccounts(store);
    expect(accounts.users).toMatchObject([{ name: "_u", roles: ["r"] }]);
    for (const [type, list] of [read, write].entries())
      expect(permitted(accounts, accounts.users[0]!, type)).toEqual(
        KEYS.filter((key) => coversPath(list, { key: pathOfKey(key), recursive: false })),
      );
  });
  await fc.assert(property, { seed: 1 });
});

test.each([
  [[ROOT, { ...ROOT, name: "\udcff" }], "not UTF-8"],
  [[ROOT, ROOT], "repeated"],
  [[{ ...ROOT, roles: [] }], "no root user"],
])("rejects accounts that it cannot represent, and writes nothing: %#", (users, cause) => {
  const store = newStore();
  expect(() => importAccounts(store, { isEnabled: true, users, roles: [] })).toThrow(cause);
  expect(store.peekNode("/2")).toBeNull();
});
