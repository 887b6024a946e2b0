// Models a member that lags behind its cluster, with two servers behind one URL.
//
//   client ──► router ──► `current`: writes, linearizable reads and watches
//                    └──► `lagging`: reads that the API allows a member to serve from its local state
//
// Unlike a real member, `lagging` does not catch up after a write or a linearizable read. A client cannot rely on
// that either, because a load balancer or a failover can send its next request to another member.

import { startRouter } from "./request-router.mjs";

export async function startLaggingMember(startServer, { api = "kv" } = {}) {
  await using stack = new AsyncDisposableStack();
  const current = stack.use(await startServer());
  const lagging = stack.use(await startServer());
  const staleReads = [];
  const router = await startRouter(({ method, url }) => {
    if (api === "v2" && url.pathname.startsWith("/kv/")) return null;
    if (!isLocalRead(method, url)) return current.url;
    staleReads.push(`${method} ${url.pathname}${url.search}`);
    return lagging.url;
  });
  stack.use(router);
  const resources = stack.move();
  return {
    url: router.url,
    cluster: current.client,
    staleReads,
    async replicate(write) {
      await write(lagging.client);
      return write(current.client);
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

export function isLocalRead(method, { pathname, searchParams }) {
  const isSet = (name) => searchParams.get(name) === "true";
  if (pathname.startsWith("/kv/")) return isSet("stale");
  const isRead = pathname.startsWith("/v2/keys") && (method === "GET" || method === "HEAD");
  return isRead && !isSet("quorum") && !isSet("wait");
}
