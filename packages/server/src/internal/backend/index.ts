/**
 * `@kv/server/internal/backend`: etcd 3's database and snapshot files, for kvctl.
 *
 * @internal
 * @module
 */

export { BOLT_SIGNATURE_BYTES, isBoltFile } from "../../backend/bolt-format.ts";
export { BoltError } from "../../backend/bolt-reader.ts";
export { readV3Database, type V3Database } from "../../backend/cluster-metadata.ts";
export type { Survey } from "../../backend/database-survey.ts";
export { StartError } from "../../errors/fatal-errors.ts";
export { NO_TIME } from "../../maintenance/backup-format.ts";
export { readEtcdSnapshot, surveyEtcdSnapshot, type EtcdSnapshot } from "../../maintenance/etcd-snapshot.ts";
export { BASE_LEVEL } from "../../config/feature-level.ts";
export { keysBytesFor } from "../../memory/lease-limit.ts";
export { loadBackup, restoreState } from "../../datadir/restore.ts";
export { decideTakeover, type EtcdReport } from "../../start/takeover/decide.ts";
export { readEtcdMember } from "../../start/takeover/etcd-member.ts";
