// The scripts that the next release records. A recording contains its own copy of each, so a change here affects no
// earlier release. Keep each script small: a listed difference exempts all of its output.

export interface Script {
  readonly name: string;
  /** Runs with `sh -e` in an empty folder. `$P` is an unused directory, and `$FIXTURES` holds released data. */
  readonly script: string;
  readonly files?: Readonly<Record<string, string>>;
  /** The keys to create below `$P`, each with the form of its PUT request. */
  readonly keys?: Readonly<Record<string, string>>;
  /** Gives the script its own cluster; see conformance/CLI-README.md. */
  readonly cluster?: { readonly args: readonly string[] };
  /** The output that differs between runs, by the placeholder that replaces it. Times and TTLs need no entry. */
  readonly varying?: { readonly INT?: RegExp; readonly HEX?: RegExp; readonly ANY?: RegExp };
}

const values = (keys: Record<string, string>): Record<string, string> =>
  Object.fromEntries(Object.entries(keys).map(([key, value]) => [key, `value=${encodeURIComponent(value)}`]));

const TEXT = values({
  "db/host": "db1",
  "db/password": `it's "$HOME" \\ #1`,
  empty: "",
  lines: "one\n two\n",
  no: "no",
  null: "null",
  padded: " x ",
  unicode: "é 🙂",
});
const NUMBER_LIKE = values({
  agent: "007",
  big: "12345678901234567890",
  hex: "0x10",
  plus: "+1",
  version: "1.10",
});
const TYPED = values({ off: "false", on: "true", port: "5432", ratio: "0.5", whole: "1.0" });
const LISTS = values({
  empty: "[]",
  nested: '[{"a":[1,null]}]',
  spaced: "[1, 2]",
  zones: '["a","007",false]',
});
const BINARY = { binary: "value=%FF%00%C3a" };
const EXPIRING = { ...values({ kept: "1" }), session: "value=s&ttl=3600", folder: "dir=true" };
const SMALL = values({ a: "false", "d/b": "007", "d/c": "" });

const LEVEL_0 = { args: ["--feature-level=0"] };
const LEVEL_1 = { args: ["--feature-level=1"] };
const LEVEL_2 = { args: ["--feature-level=2"] };
const ETCD_SNAPSHOT = 'gzip -dc "$FIXTURES/1.3.0/level-2/etcd.db.gz" >etcd.db';
const STATUS = '|| echo "exit $?"';
const UNPACK = 'tar -xzf "$FIXTURES/1.0.0/data.tar.gz"';
const BACKUP = '"$FIXTURES/1.0.0/level-1/kv.backup"';
const LEASE_ID = /\b[\da-f]{16}\b/g;
const NEW_IDENTITY = { HEX: /(?<=cluster=|member=|Id":")[\da-f]+/g, INT: /(?<=index(?:=|":))\d+/g };

const exports = (format: string, sets: Record<string, Record<string, string>>): Script[] =>
  Object.entries(sets).map(([name, keys]) => ({
    name: `export/${format}: ${name}`,
    script: `kvctl export --format ${format} $P`,
    keys,
  }));

/** Applies a file, and prints what is stored. */
const applies = (name: string, file: string, text: string, flags = ""): Script => ({
  name: `apply/${name}`,
  script: `kvctl apply $P --file ${file} ${flags}\nkvctl export $P`,
  files: { [file]: text },
});

const EXPORTED = {
  text: TEXT,
  "text like numbers": NUMBER_LIKE,
  "booleans and numbers": TYPED,
  lists: LISTS,
};

const FILES: Script[] = [
  ...exports("jsonl", {
    text: { ...TEXT, ...NUMBER_LIKE, ...TYPED, ...LISTS },
    binary: BINARY,
    TTLs: EXPIRING,
  }),
  ...exports("json", { ...EXPORTED, binary: BINARY, TTLs: EXPIRING }),
  ...exports("yaml", { ...EXPORTED, binary: BINARY, TTLs: EXPIRING }),
  ...exports("env", { text: TEXT, "other values": { ...NUMBER_LIKE, ...TYPED, ...LISTS } }),
  { name: "export/one key", script: "kvctl export $P/a", keys: SMALL },
  { name: "export/missing key", script: "kvctl export $P" },
  { name: "export/unknown format", script: "kvctl export --format toml $P", keys: SMALL },

  applies(
    "yaml scalars",
    "a.yaml",
    "a: false\nb: 007\nc: ''\nd: 1.10\ne: 1e3\nf: 0x10\ng: no\nh: True\ni:\n",
  ),
  applies("yaml null", "a.yaml", "a: null\nb: ~\n"),
  applies(
    "yaml blocks and anchors",
    "a.yaml",
    "a: &a {x: 1}\nb: {<<: *a, y: é}\nc: |\n  one\n  two\nd: ${HOME}\n",
  ),
  applies("yaml lists", "a.yaml", "a: [x, 80, false, null, '007', '', no]\nb: []\nc: [{d: [1, 0.5]}]\n"),
  applies("yaml list items with leading zeros", "a.yaml", "a: [052812345678, 007]\nb: [{mode: 0440}]\n"),
  applies("yaml list items in other notations", "a.yaml", "a: [+1, 0x10, 0o17, .5, 1.]\n"),
  applies(
    "yaml list items that are JSON numbers",
    "a.yaml",
    "a: [1.10, 1.0, 1e3, -0, 12345678901234567890]\n",
  ),
  applies("yaml list items in capitals", "a.yaml", "a: [True, FALSE, Null]\n"),
  applies("json", "a.json", '{"a":false,"b":"007","c":"","d":1.10,"e":{"f":12345678901234567890}}'),
  applies("json null", "a.json", '{"a":null}'),
  applies("json lists", "a.json", '{"a":[1.10,1e3,-0,"007",false,null,{"b":[]}]}'),
  applies("env", "a.env", "# note\nA=false\nexport B=007\nC=\nD='$x y'\nE=\"1\\n2\" # note\n"),
  applies("jsonl", "a.jsonl", '{"key":"/a","value":"007"}\n{"key":"/d","dir":true}\n'),
  applies("duplicate key", "a.yaml", "a: 1\na: 2\n"),
  applies("variable in an env file", "a.env", "A=$HOME\n"),
  { ...applies("keeps other keys", "a.yaml", "a: true\n"), keys: SMALL },
  { ...applies("prune", "a.yaml", "a: true\n", "--prune"), keys: { ...SMALL, ...EXPIRING } },
  { ...applies("prune with an empty file", "a.yaml", "", "--prune"), keys: SMALL },
  { ...applies("dry run", "a.yaml", "a: true\n", "--prune --dry-run"), keys: SMALL },
  { ...applies("batches", "a.yaml", "d: 1\n", "--prune --batches"), keys: SMALL },
  {
    name: "apply/unchanged stdin",
    script: "echo 'a: false' | kvctl apply $P --file - --format yaml",
    keys: SMALL,
  },
  { name: "apply/-o json", script: "echo A=007 | kvctl -o json apply $P --file - --format env" },
  ...["yaml", "json"].map((format) => ({
    name: `apply/its own ${format} export`,
    script: `kvctl export --format ${format} $P >a.${format}\nkvctl apply $P --file a.${format} --prune`,
    keys: { ...TEXT, ...NUMBER_LIKE, ...TYPED, ...LISTS },
  })),
  applies("lists as keys", "a.yaml", "a: [007, {b: false}]\nc: {}\n", "--lists keys"),
  applies("documents", "a.yaml", "a: 1\n---\na: 2\n---\nb: 3\n", "--documents 1,3"),
  applies("variables", "a.yaml", "a: ${UNSET:-007}\nb: $${P}\nc:\n  - ${UNSET:-80}\n", "--variables expand"),
  applies("json with comments", "a.jsonc", '{"a": 1, // note\n}'),
  {
    name: "apply/layers",
    script: "kvctl apply $P --file a.yaml --file b.env",
    files: { "a.yaml": "a: 1\nb: [1]\n", "b.env": "a=007\n" },
  },
  {
    name: "export/yaml: lists as keys",
    script: "kvctl export --format yaml --lists keys $P",
    keys: values({ "a/0": "007", "a/1": "false" }),
  },

  ...exports("json --scalars typed", EXPORTED),
  ...exports("yaml --scalars text", EXPORTED),

  { name: "diff/equal", script: "kvctl diff $P/x $P/y", keys: values({ "x/a": "", "y/a": "" }) },
  {
    name: "diff/directories",
    script: "kvctl diff $P/d $P/e",
    keys: { ...SMALL, ...values({ "e/b": "7\n" }) },
  },
  {
    name: "diff/file",
    script: "kvctl diff $P --file a.yaml",
    keys: SMALL,
    files: { "a.yaml": "a: no\nz: [1]\n" },
  },
  { name: "diff/-o json", script: "kvctl -o json diff $P/d $P/e", keys: { ...SMALL, "e/b": "value=7" } },
  {
    name: "import/an export",
    script: "kvctl export $P/x | kvctl import $P/y\nkvctl export $P/y",
    keys: { ...values({ "x/a": "007", "x/b": "" }), "x/c": "value=1&ttl=3600", "x/d": "dir=true" },
  },
  {
    name: "import/atomic",
    script: "kvctl import --atomic --file a.json $P\nkvctl export $P",
    files: { "a.json": '[{"key":"/a","value":"false"},{"key":"/b/c","value":""}]' },
  },
  { name: "import/invalid line", script: `echo '{"key":1}' | kvctl import $P ${STATUS}\nkvctl ls $P` },
  {
    name: "import/binary",
    script: `echo '{"key":"/a","valueBase64":"/wDD"}' | kvctl import $P\nkvctl get --raw $P/a | od -An -tx1`,
  },
  {
    name: "import/consul",
    script: `echo '[{"key":"a/b","flags":0,"value":"MDA3"}]' | kvctl import $P\nkvctl export $P`,
  },
];

const KEYS: Script[] = [
  { name: "get/raw binary", script: "kvctl get --raw $P/binary | od -An -tx1", keys: BINARY },
  { name: "get/-o json", script: "kvctl -o json get $P/d/b\nkvctl -o json get $P/d/c", keys: SMALL },
  {
    name: "set/binary stdin",
    script: "printf '\\377\\0a' | kvctl set $P >out\nkvctl get --raw $P | od -An -tx1",
  },
  { name: "ls/pages", script: "kvctl ls --limit 1 $P\nkvctl ls --limit 1 --after $P/a $P", keys: SMALL },
  { name: "ls/-o table", script: "kvctl -o table ls --recursive --sort $P | tr -s ' '", keys: SMALL },
  { name: "ls/-o json", script: "kvctl -o json ls --recursive --sort $P", keys: SMALL },
  {
    name: "watch/count",
    script: "kvctl watch --recursive --after-index $(({{B}} - 3)) --count 3 $P",
    keys: SMALL,
  },
  {
    name: "watch/resume",
    script: "kvctl -o json watch --resume --after-index {{B-3}} --count 1 $P/a",
    keys: SMALL,
  },
  {
    name: "txn/committed",
    script: "kvctl txn --file txn.json\nkvctl export $P",
    keys: SMALL,
    files: {
      "txn.json": JSON.stringify({
        checks: [{ key: "{{P}}/a", value: "false" }],
        writes: [
          { op: "set", key: "{{P}}/e", value: "007" },
          { op: "delete", key: "{{P}}/d/c" },
        ],
      }),
    },
  },
  {
    name: "txn/failed check",
    script: `echo '{"checks":[{"key":"{{P}}/a","exists":false}]}' | kvctl txn`,
    keys: SMALL,
  },
  { name: "txn/invalid", script: "echo '{' | kvctl txn" },
  {
    name: "lease/lifecycle",
    script: `id=$(kvctl lease grant 3600)
      echo $id
      kvctl set --lease $id $P/a 007
      kvctl lease renew $id
      kvctl lease list $id
      kvctl export $P
      kvctl lease revoke $id
      kvctl get $P/a ${STATUS}
      kvctl lease renew $id`,
    varying: { HEX: LEASE_ID },
  },
  {
    name: "lease/-o json",
    script: `kvctl -o json lease grant 3600\nkvctl -o json lease list`,
    cluster: LEVEL_1,
    varying: { HEX: LEASE_ID },
  },
  { name: "history/text", script: "kvctl set $P/a ''\nkvctl rm $P/d/b\nkvctl history $P", keys: SMALL },
  { name: "history/-o json", script: "kvctl -o json history $P", keys: { ...SMALL, ...BINARY } },
  { name: "rollback/dry run", script: "kvctl rollback $P --to {{B-2}} --dry-run", keys: SMALL },
  {
    name: "rollback/applied",
    script: "kvctl set $P/a 1\nkvctl rollback $P --to {{B-1}}\nkvctl export $P",
    keys: SMALL,
  },
  { name: "rollback/-o json", script: "kvctl -o json rollback $P --to {{B-1}}", keys: SMALL },
  { name: "rollback/future index", script: "kvctl rollback $P --to {{B+100}}", keys: SMALL },
  { name: "export/at an index", script: "kvctl export $P --at {{B-1}}", keys: SMALL },
  { name: "history/limit", script: "kvctl history $P --limit 1 | grep '^[+-]'", keys: SMALL },
  { name: "undo/dry run", script: "kvctl undo $P --dry-run\nkvctl export $P", keys: SMALL },
  {
    name: "undo/deleted directory",
    script: "kvctl rm --recursive $P/d\nkvctl undo $P --yes\nkvctl export $P",
    keys: SMALL,
  },
  { name: "undo/-o json", script: "kvctl -o json undo $P --yes", keys: SMALL },
  { name: "undo/unconfirmed", script: `kvctl undo $P >out ${STATUS}\nkvctl export $P`, keys: SMALL },
  {
    name: "undo/earlier change",
    script: "kvctl undo $P --change {{B-1}} --queues --yes\nkvctl export $P",
    keys: SMALL,
  },
  {
    name: "undo/redo",
    script: `kvctl undo $P --change {{B}} --yes >out
        kvctl undo $P --change {{B}} --redo {{B}} --yes
        kvctl export $P`,
    keys: SMALL,
  },
  {
    name: "rollback/to an empty directory",
    script: "kvctl rollback $P --to {{B-3}} --queues --yes",
    keys: SMALL,
  },
  {
    name: "undo/list",
    script: "kvctl set /a 1\nkvctl undo --since 1h --limit 5 | grep -o '[a-z]* /a .*' | tr -s ' '",
    cluster: LEVEL_2,
    varying: { INT: /(?<=--change )\d+/g },
  },
  {
    name: "undo/change without a path",
    script: "kvctl undo --change {{B}} --yes >out\nkvctl export $P",
    keys: SMALL,
  },
  { name: "undo/to an index", script: "kvctl undo $P --to {{B-2}} --yes\nkvctl export $P", keys: SMALL },
  {
    name: "undo/range",
    script: "kvctl undo $P --change {{B-2}}..{{B-1}} --yes\nkvctl export $P",
    keys: SMALL,
  },
];

/** A job that reports its start on the FIFO `started`, and cleans up on SIGTERM once its current step has exited. */
const JOB = `trap 'trap "" TERM; echo cleaned up; exit 143' TERM
sh -c 'echo >started; sleep 10; echo the step ran to its end'
`;

const PROGRAMS: Script[] = [
  {
    name: "lock/output and status",
    script: `echo in | kvctl lock $P -- sh -c 'cat; printf "[%s]" "$@"; exit 7' sh '' 007 -x`,
  },
  { name: "lock/fencing token", script: `kvctl lock $P -- env | grep -o '^KV_FENCING_TOKEN=[0-9]*$'` },
  { name: "lock/held", script: "kvctl lock $P -- kvctl lock --wait 0 $P -- echo twice" },
  { name: "lock/released", script: "kvctl lock $P -- true\nkvctl ls $P" },
  { name: "lock/removes its directory", script: "kvctl lock --remove-empty-dir $P/a -- true\nkvctl ls $P" },
  { name: "lock/missing command", script: "kvctl lock $P -- ./missing" },
  { name: "lock/not executable", script: "kvctl lock $P -- ./plain", files: { plain: "" } },
  { name: "lock/killed command", script: `kvctl lock $P -- sh -c 'kill -KILL $$' ${STATUS}` },
  {
    name: "lock/timeout stops a script with a trap",
    // SIGALRM is timeout's own timer.
    script: `mkfifo started
      timeout 1h kvctl lock $P -- sh job.sh &
      read line <started
      kill -ALRM $!
      wait $!`,
    files: { "job.sh": JOB },
  },
  {
    name: "register/while a command runs",
    script: `kvctl register $P/a 007 -- sh -c 'until kvctl get $P/a; do :; done; exit 3' ${STATUS}\nkvctl get $P/a`,
  },
  {
    name: "register/until SIGTERM",
    script: `kvctl register $P/a false &
      until kvctl get $P/a; do :; done
      kill $!
      wait $! ${STATUS}
      kvctl get $P/a`,
  },
  {
    name: "exec/text",
    script: "kvctl exec $P -- printenv db_host db_password empty lines padded unicode",
    keys: TEXT,
  },
  {
    name: "exec/other values",
    script: "kvctl exec $P -- printenv agent version off zones",
    keys: { ...NUMBER_LIKE, ...TYPED, ...LISTS },
  },
  {
    name: "exec/layers and status",
    script: `A=0 B=0 kvctl exec $P/x $P/y -- sh -c 'echo $A $B $C; exit 7'`,
    keys: values({ "x/A": "1", "x/C": "1", "y/C": "2" }),
  },
  { name: "exec/NUL", script: "kvctl exec $P -- echo started", keys: BINARY },
  {
    name: "exec/variable that loads code",
    script: "kvctl exec $P -- echo started",
    keys: values({ LD_PRELOAD: "x" }),
  },
  { name: "exec/missing directory", script: "kvctl exec $P -- echo started" },
  { name: "exec/missing command", script: "kvctl exec $P -- ./missing", keys: SMALL },
  {
    name: "pull/files",
    script: "kvctl pull $P --to out\ntail out/a out/d/b out/d/c\nod -An -tx1 out/binary",
    keys: { ...SMALL, ...BINARY },
  },
  {
    name: "pull/update",
    script: `kvctl pull $P --to out --mode 640
        touch out/foreign
        kvctl rm --recursive $P/d
        kvctl pull $P --to out --mode 640 --reload-cmd 'touch out/reloaded'
        ls out
        stat -c %a out/a`,
    keys: SMALL,
  },
  {
    name: "pull/failed check",
    script: `kvctl pull $P --to out --check-cmd false ${STATUS}\ntest -e out/a`,
    keys: SMALL,
  },
  { name: "pull/missing directory", script: "kvctl pull $P --to out" },
  {
    name: "dns/records",
    // freePort holds the UDP port on 127.0.0.1 as its lock.
    script: `kvctl dns $P --listen 127.0.0.2:{{FREE}} --domain kv.internal >log &
        trap "kill $!" EXIT
        until node query.mjs >records 2>errors; do :; done
        cat records`,
    keys: values({ "web/a": "10.0.0.1:8080", "web/b": "[fd00::1]:8080" }),
    files: {
      "query.mjs": `import { Resolver } from "node:dns/promises";
const dns = new Resolver();
dns.setServers(["127.0.0.2:{{FREE}}"]);
console.log(...(await dns.resolve4("web.kv.internal")), ...(await dns.resolve6("web.kv.internal")));
for (const line of (await dns.resolveSrv("web.kv.internal")).map((r) => r.name + ":" + r.port).sort()) console.log(line);
`,
    },
  },
  {
    name: "exec/hidden key",
    script: "kvctl exec $P --hidden _token -- printenv _token",
    keys: values({ a: "1", _token: "007" }),
  },
  { name: "exec/wait", script: "kvctl exec $P --wait 30s -- printenv a", keys: SMALL },
  {
    name: "pull/owner",
    script: 'kvctl pull $P --to out --owner "$(id -u):$(id -g)"\ntest -O out/a\ncat out/a',
    keys: SMALL,
  },
];

const OPERATIONS: Script[] = [
  { name: "member/-o json", script: "kvctl -o json member list" },
  {
    name: "cluster-health/-o json",
    script: "kvctl -o json cluster-health",
    varying: { ANY: /(?<="latencyMs":)[\d.]+/g, INT: /(?<="raft\w+":)\d+/g },
  },
  { name: "cluster/status", script: "kvctl cluster status | head -n 1 | tr -s ' '" },
  {
    name: "cluster/status -o json",
    script: "kvctl -o json cluster status",
    varying: {
      ANY: /(?<="version":")[^"]+|(?<="warnings":\[)[^\]]*/g,
      INT: /(?<=(?:Bytes|"term|"index)":)\d+/g,
    },
  },
  { name: "cluster/verify", script: "kvctl cluster verify >out" },
  {
    name: "cluster/upgrade",
    script: "kvctl cluster upgrade --yes\nkvctl cluster upgrade --yes",
    cluster: LEVEL_0,
  },
  {
    name: "cluster/init and tls issue",
    script: `kvctl cluster init --dir pki a=10.0.0.1 b=10.0.0.2 c=10.0.0.3 >out
      kvctl tls issue --dir pki --client app >out
      find pki -type f | LC_ALL=C sort`,
  },
  {
    name: "auth/init and grants",
    script: `echo rootpw | kvctl auth init
      export ETCDCTL_USERNAME=root:rootpw
      kvctl user add app:007 --readwrite /app
      kvctl role get app
      kvctl -u app:007 set /app/a false
      kvctl -u app:007 set /other false`,
    cluster: LEVEL_1,
  },
  {
    name: "user/-o json",
    script: "kvctl user add app:007 --read /app\nkvctl -o json user get app\nkvctl -o json role get app",
    cluster: LEVEL_1,
  },
  {
    name: "backup/restore and export",
    script: "kvctl backup --to - | kvctl restore - --data-dir data >out\nkvctl export --data-dir data $P",
    keys: { ...SMALL, ...LISTS },
  },
  { name: "backup/to a folder", script: "kvctl backup --to backups", varying: { ANY: /(?<=backups\/).*/g } },
  {
    name: "backup/data directory",
    script: `${UNPACK}\nkvctl backup --data-dir . --backup-dir copy\nls copy/member`,
  },
  {
    name: "restore/text",
    script: `cp ${BACKUP} .\nkvctl restore kv.backup --data-dir data`,
    varying: NEW_IDENTITY,
  },
  {
    name: "restore/-o json",
    script: `cp ${BACKUP} .\nkvctl -o json restore kv.backup --data-dir data`,
    varying: NEW_IDENTITY,
  },
  { name: "restore/truncated file", script: `head -c 500 ${BACKUP} | kvctl restore - --data-dir data` },
  { name: "data/inspect", script: `${UNPACK}\nkvctl data inspect .` },
  { name: "data/inspect -o json", script: `${UNPACK}\nkvctl -o json data inspect .` },
  { name: "data/inspect the WAL", script: `${UNPACK}\nkvctl -o json data inspect --log . | tail -n 3` },
  { name: "data/inspect a backup", script: `cp ${BACKUP} .\nkvctl -o json data inspect kv.backup` },
  { name: "data/inspect an empty folder", script: "kvctl -o json data inspect ." },
  { name: "data/cut a valid WAL", script: `${UNPACK}\nkvctl data cut .` },
  { name: "data/export", script: `${UNPACK}\nkvctl export --data-dir . --hidden /tail` },
  { name: "data/history", script: `${UNPACK}\nkvctl -o json history --data-dir . /tail/deleted` },
  { name: "backup/export", script: `kvctl export --backup ${BACKUP} /tail/nested` },
  {
    name: "quota/lifecycle",
    script: `kvctl user add app:007
        kvctl quota set /app 50MiB
        kvctl quota set --user app --leases 10
        kvctl quota list
        kvctl -o json quota list
        kvctl quota set /app 0
        kvctl set /app/a 1 ${STATUS}
        kvctl quota remove /app
        kvctl set /app/a 1`,
    cluster: LEVEL_1,
  },
  {
    name: "du/text",
    script: "kvctl du $P | tr -s ' '",
    keys: SMALL,
    varying: { ANY: /^[\d.]+(?:Ki)?B/gm },
  },
  {
    name: "du/-o json",
    script: "kvctl -o json du $P",
    keys: SMALL,
    varying: { INT: /(?<=[bB]ytes":)\d+/g },
  },
  { name: "top/columns", script: "kvctl top --once | head -n 1 | tr -s ' '" },
  {
    name: "cluster/upgrade to level 2",
    script: "kvctl cluster upgrade --level 2 --yes\nkvctl cluster upgrade --level 2 --yes",
    cluster: LEVEL_1,
  },
  {
    name: "cluster/init at each level",
    script: `kvctl cluster init --dir one --level 1 a=10.0.0.1 >out
        kvctl cluster init --dir two a=10.0.0.1 >out
        grep -rh 'feature-level:' one two`,
  },
  {
    name: "auth/rotate-key",
    script: "echo rootpw | kvctl auth init >out\nkvctl -u root:rootpw auth rotate-key",
    cluster: LEVEL_2,
  },
  {
    name: "restore/etcd snapshot",
    script: `${ETCD_SNAPSHOT}\nkvctl restore etcd.db --data-dir data >out\nkvctl export --data-dir data /tail/nested`,
  },
  {
    name: "data/inspect an etcd snapshot",
    script: `${ETCD_SNAPSHOT}\nkvctl -o json data inspect --takeover etcd.db`,
    varying: { INT: /(?<=(?:neededBytes|MiB)":)\d+/g },
  },
  {
    name: "cluster/upgrade to level 3",
    script: "kvctl cluster upgrade --level 3 --yes\nkvctl cluster upgrade --level 3 --yes",
    cluster: LEVEL_2,
  },
  {
    name: "restore/level 3 at level 2",
    script: `kvctl restore "$FIXTURES/1.4.0/level-3/kv.backup" --level 2 --data-dir data >out
        kvctl export --data-dir data /tail/v3/raw`,
  },
  {
    name: "user/etcdctl's flag and variable",
    script: `echo rootpw | kvctl auth init >out
        kvctl --user root:rootpw user list
        ETCDCTL_USER=root:rootpw kvctl user list`,
    cluster: LEVEL_2,
  },
];

export const CASES: readonly Script[] = [...FILES, ...KEYS, ...PROGRAMS, ...OPERATIONS];
