// Decides whether a client certificate identifies the sender of a request. A certificate authenticates a connection,
// and a proxy or a browser sends other parties' requests over its own.

import type { Remote } from "@kv/http/internal/runtime";
import type { HttpRequest } from "@kv/rafthttp/http";
import type { TakeoverRecord } from "../accounts/takeover-record.ts";

/** The API of a request. `http` is every API except v3. */
export type Api = "http" | "v3-json" | "grpc";

/** The settings of a member on which certificates name users. */
export interface CertificateRules {
  /** Whether `--client-cert-user` is set. Otherwise etcd's `--client-cert-auth` has implied it. */
  readonly isExplicit: boolean;
  /** Whether `--replace-etcd3` is set. */
  readonly replacesEtcd3: boolean;
  /** Whether the settings turn on the v2 API of etcd 3, which is off by default. */
  readonly enablesV2: boolean;
}

/** The user that a certificate names, who need not exist. */
export interface CertificateClaim {
  readonly name: string;
  /** Why the request runs as a guest nevertheless, or null. */
  readonly ignoredBecause: string | null;
  /** Whether a name that is no user is denied, as in etcd's gRPC API. Otherwise the request runs as a guest. */
  readonly isBinding: boolean;
}

type Request = Pick<HttpRequest, "header" | "remote" | "isSecure"> & { readonly path?: string };

/** The reason for ignoring a certificate that only the flag would admit. */
export const NEEDS_FLAG = "a certificate logs in to this API only if kvd has --client-cert-user";

/** Every release of kvd's proxy and gateway, and etcd's proxy, adds the first of these. */
const PROXY_HEADERS = ["x-forwarded-for", "forwarded", "via", "x-real-ip"];

/** Returns null if the certificate makes no claim. Under etcd's rule for gRPC, one without a CN claims the name "". */
export function certificateClaimOf(
  request: Request,
  api: Api,
  rules: CertificateRules,
  takeover: TakeoverRecord | null,
): CertificateClaim | null {
  const { commonName, lastCommonName = commonName, isServer }: Remote = request.remote;
  // This precedes the rules of all APIs, because a page can send a request to any of them.
  if (lastCommonName !== undefined && isCrossOrigin(request))
    return { name: lastCommonName, ignoredBecause: "request came from another website", isBinding: false };
  // etcd's own JSON gateway sends this header, together with the member's certificate.
  const isEtcdGrpc =
    api === "grpc" && rules.replacesEtcd3 && request.header("grpcgateway-accept") === undefined;
  // Such a member's TLS listeners verify every certificate.
  if (isEtcdGrpc && request.isSecure === true)
    return { name: lastCommonName ?? "", ignoredBecause: null, isBinding: true };

  const isEtcdV2 =
    rules.enablesV2 && takeover?.hadV2Users !== false && request.path?.startsWith("/v2/") === true;
  const name = isEtcdV2 ? lastCommonName : commonName;
  if (name === undefined) return null;
  const claim = (ignoredBecause: string | null): CertificateClaim => ({
    name,
    ignoredBecause,
    isBinding: false,
  });
  const proxied = PROXY_HEADERS.some((header) => request.header(header) !== undefined)
    ? "request came through a proxy"
    : null;
  if (isEtcdV2) return claim(proxied);
  if (!rules.isExplicit) return claim(NEEDS_FLAG);
  // Members hold such certificates, and a member's name may equal a user's.
  return claim(isServer === true ? "certificate is also valid for servers" : proxied);
}

function isCrossOrigin(request: Request): boolean {
  // Pages cannot forge these headers. --cors does not help here, because it may list `*`.
  const site = request.header("sec-fetch-site");
  const origin = request.header("origin");
  return site === undefined
    ? origin !== undefined && origin !== `https://${request.header("host")}`
    : site !== "same-origin" && site !== "none";
}
