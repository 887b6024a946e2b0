/**
 * `@kv/server/internal/member`: the parts of a member that kvd and the gateway also use, outside the compatibility
 * policy.
 *
 * @internal
 * @module
 */

export { setRootPassword } from "../../auth/management/root-password.ts";
export { memberId } from "../../cluster/member.ts";
export { parseInitialCluster, parseUrls } from "../../cluster/urls.ts";
export { RELEASE } from "../../config/config.ts";
export { Diagnostics } from "../../diagnostics/runner.ts";
export { validateRequest } from "../../entries/v2/validate-request.ts";
export { probeResponse, type ProbeChecks } from "../../http/admin/health.ts";
export { withAuditLog, type AuditLogOptions } from "../../http/call/audit-log.ts";
export { checkFirstStart, checkDataDir } from "../../start/preflight.ts";
export { hasHost } from "@kv/http/internal";
