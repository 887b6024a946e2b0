// The console's entry point.

import { computed, effect, untracked } from "@preact/signals";
import { render } from "preact";
import { App } from "./app.tsx";
import { access } from "./access/users.ts";
import { collectChanges } from "./changes/session-changes.ts";
import { watchCluster } from "./cluster/watch.ts";
import { keepDirectories } from "./keys/directories.ts";
import { guardDrafts, passDrafts } from "./keys/drafts.ts";
import { nameOf } from "./keys/path.ts";
import { show, shown } from "./keys/shown.ts";
import { openKeys, reveal } from "./keys/tree.tsx";
import { credentials, followPermissions, startLive } from "./live/live.ts";
import { clearViews } from "./live/view.ts";
import { ignoreRepeats } from "./parts/clicks.ts";
import { clearNotices } from "./parts/notice.ts";
import { startClock } from "./parts/now.ts";
import { applyPreferences } from "./parts/preferences.ts";
import { copyExactly } from "./parts/whitespace.ts";
import { route, watchRoute } from "./route.ts";
import { onOutdated } from "./session/transport.ts";
import { identify } from "./session/login.tsx";
import { isOutdated, me, type Me } from "./session/me.ts";

applyPreferences();
watchRoute();
startClock();
guardDrafts();
ignoreRepeats();
document.addEventListener("copy", copyExactly);

// Another tab can change the credentials, and the server can change the user's permissions.
effect(() => {
  if (credentials.value === undefined) return;
  untracked(() => {
    clearNotices();
    void identify();
  });
});
let lastUser: Me | null = null;
effect(() => {
  const [before, user] = [lastUser, me.value];
  if (user === null) return;
  lastUser = user;
  untracked(() => {
    if (before !== null) followPermissions(user.read);
    if (before?.kind === user.kind && before.name === user.name) return;
    collectChanges(user.index);
    if (before === null) return;
    passDrafts(before, user);
    access.value = null;
    clearViews();
  });
});
effect(() => {
  const { page, key } = route.value;
  if (me.value === null || page !== "keys") return;
  untracked(() => {
    reveal(key);
    show(key);
  });
});
effect(() => {
  const { kind, key } = shown.value;
  if (me.value !== null) keepDirectories(new Set(["", ...openKeys.value, kind === "directory" ? key : ""]));
});
const isClusterShown = computed(() => route.value.page === "cluster");
isClusterShown.subscribe(watchCluster);

onOutdated(() => (isOutdated.value = true));
effect(() => {
  const { page, key } = route.value;
  document.title = page === "keys" && key !== "" ? `${nameOf(key)} · kv` : "kv";
});

startLive();
render(<App />, document.body);
