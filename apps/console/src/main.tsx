// The console's entry point.

import { effect, untracked } from "@preact/signals";
import { render } from "preact";
import { App } from "./app.tsx";
import { access } from "./access/users.ts";
import { clearFeed, feedListener, leaveStream } from "./changes/feed.ts";
import { watchCluster } from "./cluster/watch.ts";
import { directoriesListener, forgetDirectories, openDirectory } from "./keys/directories.ts";
import { guardDrafts, passDrafts } from "./keys/drafts.ts";
import { nameOf } from "./keys/path.ts";
import { pollUnwatched, refresh, retry, show, shownListener } from "./keys/shown.ts";
import { openKeys, reveal } from "./keys/tree.tsx";
import { credentials, startLive, streamState } from "./live/live.ts";
import { startClock } from "./parts/now.ts";
import { applyPreferences } from "./parts/preferences.ts";
import { copyExactly } from "./parts/whitespace.ts";
import { route, watchRoute } from "./route.ts";
import { onOutdated } from "./session/transport.ts";
import { identify, watchPermissions } from "./session/login.tsx";
import { isOutdated, me, type Me } from "./session/me.ts";

applyPreferences();
watchRoute();
startClock();
guardDrafts();
document.addEventListener("copy", copyExactly);

// Another tab can change the credentials, and the server can change the user's permissions.
effect(() => {
  if (credentials.value === undefined) return;
  untracked(() => {
    leaveStream();
    void identify();
  });
});
effect(() => {
  if (streamState.value === "refused") untracked(() => void identify());
});
effect(() => {
  if (streamState.value === "live") untracked(retry);
});
let lastUser: Me | null = null;
// Drop cached data when permissions change, since it may no longer be readable.
effect(() => {
  const user = me.value;
  if (user === null) return;
  untracked(() => {
    if (lastUser !== null && (lastUser.kind !== user.kind || lastUser.name !== user.name)) {
      passDrafts(lastUser, user);
      clearFeed();
      access.value = null;
    }
    lastUser = user;
    forgetDirectories("");
    for (const key of ["", ...openKeys.value]) openDirectory(key);
    void refresh();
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

onOutdated(() => (isOutdated.value = true));
effect(() => {
  const { page, key } = route.value;
  document.title = page === "keys" && key !== "" ? `${nameOf(key)} · kv` : "kv";
});

startLive(directoriesListener, feedListener, shownListener);
pollUnwatched();
watchCluster();
watchPermissions();
render(<App />, document.body);
