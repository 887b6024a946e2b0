// A seeded scenario for the console's central invariant: a page that says "live" shows the server's state. It keeps
// one tab open on each kind of view while another client writes, changes permissions and causes faults.

import { Client, type KeyEvent } from "@kv/client";
import type { Page, Route } from "playwright-core";
import { expect } from "vitest";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, newMember, type Member } from "../../../../testing/harness/member.ts";
import { Browser } from "./browser.ts";

/** Exceeds two of the console's longest pauses: a tab polls for its permissions, and then a view may repeat a read. */
const SETTLE = { timeout: 40_000, interval: 250 };
const WRITES_PER_ROUND = 30;
const NEEDLE = "needle";
/** The keys under `/d`. Two that have a view of their own are written more often. */
const NAMES = ["a", "b", "c", "_h", "_h", "sub/a", "sub/a", "sub/b", "sub/c", "deep/_x"];
const SHOWN_CHANGES = 15;

/** The route of each tab. */
const TABS = {
  value: "keys/d/sub/a",
  small: "keys/d",
  large: "keys/e",
  history: "changes/d",
  hidden: "changes/d/_h",
  services: "services/d",
  access: "access",
} as const;
type Tab = keyof typeof TABS;

/** Each view's tab, and the elements whose text it compares. */
const VIEWS = {
  tree: ["value", '.tree .row:not([aria-level="1"]) .name'],
  value: ["value", ".content .value:not(.gone) pre, .content .facts li:nth-last-child(2)"],
  search: ["value", "#hits li > code:first-child"],
  table: ["small", ".entries li"],
  changes: ["small", "aside.live .change > p > a"],
  count: ["large", ".content .facts li:nth-child(2)"],
  pagedTable: ["large", ".entries li"],
  history: ["history", ".change .index"],
  hiddenHistory: ["hidden", ".change .index"],
  holders: ["services", "tbody td:nth-child(2), tbody td:nth-child(3)"],
  access: [
    "access",
    ".rights dd:first-of-type code, .access section:nth-of-type(2) .rows-of-access > li > :first-child",
  ],
} as const satisfies Record<string, readonly [Tab, string]>;
type Views = Record<keyof typeof VIEWS, readonly string[]>;

const FAULTS = [
  "none",
  "permissions",
  "undo",
  "flood",
  "hiddenTabs",
  "frozenTabs",
  "restart",
  "frozenServer",
] as const;

/** Runs one round for each of `faults`, in a random order. `size` is the number of keys in the large directory. */
export async function checkConvergence(
  browserPath: string,
  seed: number,
  size: number,
  faults: readonly (typeof FAULTS)[number][] = FAULTS,
): Promise<void> {
  await using member = await newMember("single");
  member.initialLevel = null;
  await member.start(initialCluster([member]));
  await using browser = await Browser.start(browserPath);
  await using scenario = new Scenario(member, seed);
  await scenario.prepare(size);
  await scenario.openTabs(browser);
  await scenario.check("the start");
  const order = faults
    .map((fault) => ({ fault, rank: scenario.pick(1_000) }))
    .toSorted((a, b) => a.rank - b.rank);
  for (const { fault } of order) {
    await scenario[fault]();
    await scenario.check(fault);
  }
  expect(browser.complaints).toEqual([]);
}

class Scenario implements AsyncDisposable {
  readonly #member: Member;
  readonly #root: Client;
  readonly #tabs = new Map<Tab, Page>();
  /** The roles of the tabs' user, besides the one for `/d`. */
  readonly #roles = new Set<string>();
  #state: number;
  #openedIndex = 0;

  constructor(member: Member, seed: number) {
    this.#member = member;
    this.#state = seed;
    this.#root = new Client({
      endpoints: [member.clientUrl],
      credentials: { username: "root", password: "pw" },
    });
  }

  /** Returns an integer from 0 to `count` - 1. */
  pick(count: number): number {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * count);
  }

  async prepare(size: number): Promise<void> {
    const { auth, keys } = this.#root;
    await kvctl([this.#member], "--username", "root:pw", "auth", "init");
    for (const name of ["d", "e"]) await auth.createRole(name, { read: [`/${name}*`], write: [] });
    await auth.createUser("ann", { password: "pw", roles: ["d"] });
    for (let start = 0; start < size; start += 100) {
      const txn = this.#root.txn();
      for (let at = start; at < Math.min(size, start + 100); at++) txn.set(largeKey(2 * at), "v");
      await txn.commit();
    }
    this.#openedIndex = (await keys.set("/d/sub/a", NEEDLE)).etcdIndex;
  }

  async openTabs(browser: Browser): Promise<void> {
    for (const [tab, route] of Object.entries(TABS) as [Tab, string][]) {
      const page = await browser.open(this.#member.clientUrl, `#/${route}`);
      this.#tabs.set(tab, page);
      if (tab === "value") {
        await page.getByRole("dialog").getByLabel("Name").fill("ann");
        await page.getByRole("dialog").getByLabel("Password").fill("pw");
        await page.keyboard.press("Enter");
        await page.getByRole("dialog").waitFor({ state: "detached" });
        await page.getByRole("combobox").fill(NEEDLE);
      }
      await page.getByRole("button", { name: "Log out ann" }).waitFor();
    }
    await this.check("the login");
    await this.#toggleRole("e");
  }

  /** Waits until every tab is live and every view equals the server's state. */
  async check(after: string): Promise<void> {
    const expected = await this.#expected();
    const look = async () => ({ ...(await this.#shown()), badges: await this.#badges() });
    await expect
      .poll(look, { ...SETTLE, message: `after ${after}` })
      .toEqual({ ...expected, badges: ["live"] });
  }

  /** Ends with changes that leave all rows in place: new values, and a TTL refresh, which has no event. */
  async none(): Promise<void> {
    await this.#write();
    await this.#root.keys.set("/d/sub/a", NEEDLE);
    await this.#root.keys.set("/d/a", "old");
    await this.check("writes");
    for (const key of ["/d/a", largeKey(0)]) await this.#root.keys.set(key, "new");
    await this.#root.keys.refresh("/d/sub/a", 3_600);
  }

  async permissions(): Promise<void> {
    for (const role of ["root", "e", "root", "e"]) {
      await this.#toggleRole(role);
      await this.#write();
      await this.check(`a change of the role ${role}`);
      if (!this.#roles.has("root")) continue;
      await this.#root.auth.createUser(`user${this.pick(1e9)}`, { password: "pw", roles: ["d"] });
      await this.check("a new user");
    }
  }

  async undo(): Promise<void> {
    await this.#root.keys.set("/d/sub/b", "restored");
    const { etcdIndex } = await this.#root.keys.delete("/d/sub", { recursive: true });
    await this.check("the deletion of a directory");
    await kvctl([this.#member], "--username", "root:pw", "undo", "--change", String(etcdIndex), "--yes");
  }

  /** Makes more changes elsewhere than a tab keeps. */
  async flood(): Promise<void> {
    await this.#write();
    await Promise.all(Array.from({ length: 1_100 }, (_, at) => this.#root.keys.set(`/e/z/${at % 50}`, "v")));
  }

  /** The views must be current in the very moment in which their tab says "live" again. */
  async hiddenTabs(): Promise<void> {
    await this.#eachTab((page) => page.evaluate(setHidden, true));
    await expect.poll(() => this.#badges(), SETTLE).toEqual(["connecting"]);
    await this.#write();
    const expected = await this.#expected();
    const shown = await this.#shown(async (page, selectors) => {
      const texts = page.evaluate(textsOnceLive, selectors);
      await page.evaluate(setHidden, false);
      return texts;
    });
    // Only a second read fetches the values of rows that are new.
    expect(shown).toEqual({ ...expected, pagedTable: expect.anything() });
  }

  /** Blocks each tab in a synchronous request, whose response waits for the writes. */
  async frozenTabs(): Promise<void> {
    const frozen = await this.#eachTab(async (page) => {
      const held = Promise.withResolvers<Route>();
      await page.route("**/freeze", held.resolve, { times: 1 });
      const thawed = page.evaluate(() => {
        const request = new XMLHttpRequest();
        request.open("GET", "freeze", false);
        request.send();
      });
      return { route: await held.promise, thawed };
    });
    await this.#write();
    for (const { route } of frozen) await route.fulfill({ body: "" });
    for (const { thawed } of frozen) await thawed;
  }

  async restart(): Promise<void> {
    await this.#write();
    await this.#member.crash();
    await expect.poll(() => this.#badges(), SETTLE).toEqual(["disconnected"]);
    await this.#member.start();
    await this.#write();
  }

  async frozenServer(): Promise<void> {
    this.#member.process.signal("SIGSTOP");
    try {
      await expect.poll(() => this.#badges(), SETTLE).toEqual(["disconnected"]);
    } finally {
      this.#member.process.signal("SIGCONT");
    }
    await this.#write();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#root.close();
  }

  async #toggleRole(role: string): Promise<void> {
    if (this.#roles.delete(role)) return void (await this.#root.auth.revokeRoles("ann", [role]));
    this.#roles.add(role);
    await this.#root.auth.grantRoles("ann", [role]);
  }

  async #write(): Promise<void> {
    const { keys } = this.#root;
    for (let count = 0; count < WRITES_PER_ROUND; count++) {
      const key = this.pick(5) === 0 ? largeKey(this.pick(20)) : `/d/${NAMES[this.pick(NAMES.length)]}`;
      const value = `${key.startsWith("/d/") && this.pick(2) === 0 ? NEEDLE : "hay"}${this.pick(1_000)}`;
      const action = (await keys.find(key)) === null ? 0 : this.pick(5);
      if (action === 3) await keys.delete(key);
      else if (action === 4) await keys.refresh(key, 3_600);
      else await keys.set(key, value, { ttl: this.pick(2) === 0 ? null : 3_600 });
    }
    await keys.set(largeKey(0), `first${this.pick(1_000)}`);
  }

  #eachTab<T>(act: (page: Page) => Promise<T>): Promise<T[]> {
    return Promise.all([...this.#tabs.values()].map(act));
  }

  async #badges(): Promise<readonly string[]> {
    return [...new Set(await this.#eachTab(async (page) => (await page.textContent(".stream")) ?? ""))];
  }

  async #shown(read = readTexts): Promise<Views> {
    const tabs = [...this.#tabs].map(async ([tab, page]) => {
      const views = Object.entries(VIEWS).filter(([, [own]]) => own === tab);
      const texts = await read(
        page,
        views.map(([, [, selector]]) => selector),
      );
      return views.map(([name], at) => [
        name,
        texts[at]?.slice(0, /history/i.test(name) ? SHOWN_CHANGES : undefined),
      ]);
    });
    return Object.fromEntries((await Promise.all(tabs)).flat());
  }

  async #expected(): Promise<Views> {
    const root = this.#root;
    const list = (key: string, recursive = false) =>
      Array.fromAsync(root.keys.list(key, { hidden: false, recursive }));
    const [small, all] = [await list("/d"), await list("/d", true)];
    const large = this.#roles.size === 0 ? null : await list("/e");
    const value = all.find(({ key }) => key === "/d/sub/a");
    const route = async <T>(path: string) => (await root.request("GET", path)) as T;
    const { index } = await route<{ index: number }>("/ui/api/me");
    const { hits } = await route<{ hits: { key: string }[] }>(`/ui/api/find/d/?text=${NEEDLE}`);
    const { instances } = await route<{ instances: { key: string; value: string }[] }>(
      "/ui/api/instances?key=/d/",
    );
    const eventsOf = async (key: string): Promise<KeyEvent[]> => {
      const groups = root.changesThrough(key, index, {
        from: this.#openedIndex,
        recursive: true,
        hidden: false,
      });
      return (await Array.fromAsync(groups)).flatMap((group) => (group.type === "gap" ? [] : group.events));
    };
    const latest = [
      ...Map.groupBy((await eventsOf("/d")).toReversed(), ({ node }) => node.key).values(),
    ].flatMap((events) => events.slice(0, 1));
    const rows = (nodes: typeof small) =>
      nodes.map((node) => nameOf(node.key) + (node.dir ? "/" : node.value));
    return {
      tree: all.filter(({ key }) => /^\/d\/(sub\/)?[^/]+$/.test(key)).map(({ key }) => nameOf(key)),
      value: value === undefined ? [] : [`Modified index ${value.modifiedIndex}`, value.value ?? ""],
      search: hits.map(({ key }) => key),
      table: rows(small),
      changes: latest
        .filter(({ node }) => node.modifiedIndex > this.#openedIndex)
        .map(({ node, prevNode }) => node.key.slice("/d/".length) + (node.dir || prevNode?.dir ? "/" : "")),
      count: large === null ? [] : [`${large.length.toLocaleString("en")} entries`],
      pagedTable: rows(large ?? []).slice(0, (large?.length ?? 0) > 200 ? 100 : 200),
      history: indexes(latest),
      hiddenHistory: indexes((await eventsOf("/d/_h")).toReversed()),
      holders: instances.flatMap((instance) => [nameOf(instance.key), instance.value]),
      access: this.#roles.has("root")
        ? (await root.auth.users()).map(({ name }) => name)
        : ["d", ...this.#roles].map((role) => `/${role}*`),
    };
  }
}

function indexes(events: readonly KeyEvent[]): string[] {
  return events.slice(0, SHOWN_CHANGES).map(({ node }) => `index ${node.modifiedIndex}`);
}

function largeKey(number: number): string {
  return `/e/${String(number).padStart(6, "0")}`;
}

function nameOf(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

/** Runs in the page. */
function setHidden(isHidden: boolean): void {
  Object.defineProperty(document, "hidden", { value: isHidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}

function readTexts(page: Page, selectors: readonly string[]): Promise<string[][]> {
  return Promise.all(selectors.map((selector) => page.locator(selector).allTextContents()));
}

/** Runs in the page. Returns the texts from the render that makes the tab live. */
function textsOnceLive(selectors: readonly string[]): Promise<string[][]> {
  return new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      if (document.querySelector(".stream")?.textContent !== "live") return;
      observer.disconnect();
      resolve(selectors.map((one) => Array.from(document.querySelectorAll(one), (node) => node.textContent)));
    });
    observer.observe(document.body, { subtree: true, childList: true, characterData: true });
  });
}
