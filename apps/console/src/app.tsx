// The layout shared by all pages: navigation, cluster status and the current user.

import type { JSX } from "preact";
import { credentials, liveness, streamState } from "./live/live.ts";
import { AccessPage } from "./access/access-page.tsx";
import { ChangesPage } from "./changes/changes-page.tsx";
import { ClusterPage } from "./cluster/cluster-page.tsx";
import { ClusterBadge } from "./cluster/cluster-badge.tsx";
import { OtherMembers } from "./cluster/other-members.tsx";
import { LeasesPage } from "./holders/leases-page.tsx";
import { LocksPage } from "./holders/locks-page.tsx";
import { ServicesPage } from "./holders/services-page.tsx";
import { KeysPage } from "./keys/keys-page.tsx";
import { Button, IconButton } from "./parts/button.tsx";
import { dismissNotice, notices, notify, notifyProblem, renewNotice, type Notice } from "./parts/notice.ts";
import { isMasked, toggleMask, toggleTheme } from "./parts/preferences.ts";
import { linkTo, route, type Page } from "./route.ts";
import { SearchBox } from "./search/search-box.tsx";
import { isLoggingIn, LoginDialog, logOut, waitingFor } from "./session/login.tsx";
import { isOutdated, me } from "./session/me.ts";
import { describeError } from "./keys/writes.ts";
import { UsagePage } from "./usage/usage-page.tsx";

interface PageEntry {
  readonly page: Page;
  readonly title: string;
  readonly View: () => JSX.Element;
  /** The directory that the navigation opens. Default: the root. */
  readonly home?: string;
  /** `member` excludes gateways, and `root` also requires that role. */
  readonly needs?: "member" | "root";
  /** Keeps the page's state when the key or the user changes. Other pages start again. */
  readonly isPersistent?: true;
}

const PAGES: readonly PageEntry[] = [
  { page: "keys", title: "Keys", View: KeysPage, isPersistent: true },
  { page: "changes", title: "Changes", View: ChangesPage },
  { page: "services", title: "Services", View: ServicesPage, home: "/services" },
  { page: "locks", title: "Locks", View: LocksPage },
  { page: "leases", title: "Leases", View: LeasesPage, needs: "root" },
  { page: "usage", title: "Usage", View: UsagePage, needs: "root" },
  { page: "cluster", title: "Cluster", View: ClusterPage, needs: "member", isPersistent: true },
  { page: "access", title: "Access", View: AccessPage, isPersistent: true },
];

const STREAM_LABELS = {
  connecting: "connecting",
  live: "live",
  updating: "updating",
  broken: "disconnected",
  "no-leader": "stale",
  refused: "not live",
} as const;

export function App() {
  const entry = PAGES.find(({ page }) => page === route.value.page);
  return (
    <>
      <Header />
      {isOutdated.value && (
        <p class="banner" role="status">
          The server was upgraded. <a href={globalThis.location.pathname}>Reload</a> to use the new console.
        </p>
      )}
      {streamState.value === "no-leader" && entry?.page !== "cluster" && (
        <p class="banner" role="status">
          {me.value?.isGateway === true
            ? "This gateway cannot reach etcd's leader."
            : "This member has no leader."}{" "}
          Writes fail, and what you see may be out of date.
        </p>
      )}
      <OtherMembers />
      {entry !== undefined && <Content entry={entry} />}
      <Notices />
      {isLoggingIn.value && <LoginDialog />}
    </>
  );
}

function Content({ entry }: { readonly entry: PageEntry }) {
  const { page, View, isPersistent } = entry;
  if (me.value === null && page !== "cluster") return <Waiting />;
  const obstacle = obstacleTo(entry);
  if (obstacle === null) return <View key={isPersistent ? page : JSON.stringify([route.value, me.value])} />;
  return (
    <main class="page">
      <p class="note">{obstacle}</p>
    </main>
  );
}

/** Returns why a page is not offered, or null if it is. */
function obstacleTo({ needs }: PageEntry): string | null {
  if (needs !== undefined && me.value?.isGateway === true) return "This page is not available on a gateway.";
  return needs === "root" && me.value?.isRoot !== true ? "This page requires the root role." : null;
}

/** Shown until the server identifies the user, for example while it starts or waits for its peers. */
function Waiting() {
  return (
    <main class="page">
      {waitingFor.value !== null && (
        <p class="note" role="status">
          Waiting for the server: {waitingFor.value} <a href={linkTo("cluster")}>View cluster status</a>
        </p>
      )}
    </main>
  );
}

function Header() {
  return (
    <header class="top">
      <a class="logo" href={linkTo("keys")} aria-label="kv, all keys">
        kv
      </a>
      <nav aria-label="Pages">
        {PAGES.filter((entry) => obstacleTo(entry) === null).map(({ page, title, home }) => (
          <a
            key={page}
            href={linkTo(page, home)}
            aria-current={route.value.page === page ? "page" : undefined}
          >
            {title}
          </a>
        ))}
      </nav>
      {me.value === null ? <span class="space" /> : <SearchBox />}
      {me.value?.isReadOnly === true && <span class="badge">read-only</span>}
      {me.value?.isGateway === true ? <span class="badge">gateway</span> : <ClusterBadge />}
      <span class={`badge stream ${liveness.value}`} role="status">
        <span class="dot" />
        {STREAM_LABELS[liveness.value]}
      </span>
      <Account />
      <IconButton
        icon={isMasked.value ? "masked" : "visible"}
        label={isMasked.value ? "Show values" : "Mask values"}
        onClick={toggleMask}
      />
      <IconButton icon="theme" label="Toggle theme" onClick={toggleTheme} />
    </header>
  );
}

function Account() {
  const identity = me.value;
  if (identity === null || identity.kind === "open") return null;
  // A client certificate or a proxy has named the user, so there is no password to forget.
  if (identity.kind === "user" && credentials.value === null)
    return (
      <Button kind="plain" onClick={() => (isLoggingIn.value = true)}>
        Switch from {identity.name}
      </Button>
    );
  return identity.kind === "user" ? (
    <Button kind="plain" onClick={logOut}>
      Log out {identity.name}
    </Button>
  ) : (
    <Button kind="plain" onClick={() => (isLoggingIn.value = true)}>
      Log in
    </Button>
  );
}

function Notices() {
  return (
    <div class="notices" role="status">
      {notices.value.map((notice) => (
        <NoticeLine key={notice.undo?.about ?? ""} notice={notice} />
      ))}
    </div>
  );
}

function NoticeLine({ notice }: { readonly notice: Notice }) {
  const { text, undo, isProblem } = notice;
  const takeBack = async (): Promise<void> => {
    try {
      await undo?.act();
      dismissNotice(notice);
      notify("Undone.");
    } catch (error) {
      renewNotice(notice); // the server may have been unreachable
      notifyProblem(describeError(error));
    }
  };
  return (
    <p class={isProblem ? "notice problem" : "notice"}>
      <span>{text}</span>
      {undo !== null && (
        <Button kind="plain" onClick={takeBack}>
          Undo
        </Button>
      )}
      <IconButton icon="close" label="Dismiss" onClick={() => dismissNotice(notice)} />
    </p>
  );
}
