// Maps commands of etcdctl's v3 mode, and other common guesses, to the kvctl command that does the same job.

const HEALTH = "Use 'kvctl cluster-health'.";
const STATUS = "Use 'kvctl cluster status'.";
const BACKUP = "Use 'kvctl backup --to DIR'.";

const EQUIVALENTS: ReadonlyMap<string, string> = new Map([
  ["put", "Use 'kvctl set KEY VALUE'."],
  ["del", "Use 'kvctl rm KEY'."],
  ["delete", "Use 'kvctl rm KEY'."],
  ["revert", "Use 'kvctl undo KEY'."],
  ["list", "Use 'kvctl ls [KEY]'."],
  ["status", STATUS],
  ["health", HEALTH],
  ["endpoint", HEALTH],
  ["endpoint status", STATUS],
  ["snapshot", BACKUP],
  ["snapshot status", "Use 'kvctl data inspect DIR'."],
  ["snapshot restore", "Use 'kvctl restore FILE --data-dir DIR'."],
  ["endpoint hashkv", "Use 'kvctl cluster verify'."],
  ["move-leader", "Use 'kvctl member transfer-leader [ID]'."],
  ["user delete", "Use 'kvctl user remove NAME'."],
  ["role delete", "Use 'kvctl role remove NAME'."],
]);

/** Returns a sentence that names the equivalent of an unknown command line, or null. */
export function equivalentOf(words: readonly string[]): string | null {
  return EQUIVALENTS.get(words.slice(0, 2).join(" ")) ?? EQUIVALENTS.get(words[0] ?? "") ?? null;
}
