// Maps commands of etcdctl's v3 mode, and other common guesses, to the kvctl command that does the same job.

const HEALTH = "Use 'kvctl cluster-health'.";
const STATUS = "Use 'kvctl -o table cluster-health'.";
const BACKUP = "Use 'kvctl backup --data-dir DIR --backup-dir DIR'.";

const EQUIVALENTS: ReadonlyMap<string, string> = new Map([
  ["put", "Use 'kvctl set KEY VALUE'."],
  ["del", "Use 'kvctl rm KEY'."],
  ["delete", "Use 'kvctl rm KEY'."],
  ["list", "Use 'kvctl ls [KEY]'."],
  ["status", STATUS],
  ["health", HEALTH],
  ["endpoint", HEALTH],
  ["endpoint status", STATUS],
  ["snapshot", BACKUP],
  ["snapshot status", "Use 'kvctl data inspect DIR'."],
  ["snapshot restore", "To restore a backup, start 'kvd --force-new-cluster --data-dir DIR'."],
  ["user delete", "Use 'kvctl user remove NAME'."],
  ["role delete", "Use 'kvctl role remove NAME'."],
]);

/** Returns a sentence that names the equivalent of an unknown command line, or null. */
export function equivalentOf(words: readonly string[]): string | null {
  return EQUIVALENTS.get(words.slice(0, 2).join(" ")) ?? EQUIVALENTS.get(words[0] ?? "") ?? null;
}
