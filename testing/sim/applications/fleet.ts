// The application processes, each with a real client, and the committed state that their checks compare them with.

import type { SimCluster } from "../cluster.ts";
import { SimProcess } from "../environment/process.ts";
import type { World } from "../environment/world.ts";
import type { Incarnation } from "../machine.ts";
import type { Recoveries } from "../recoveries.ts";
import type { RandomStream } from "../shared.ts";
import { APPLICATION_PREFIX } from "../workloads/event-log.ts";
import { BALANCER_URL, ClientHttp, type Caller } from "./client-http.ts";
import { Client, EtcdErrorCode, isCode, isLost, isRetryable } from "./library.ts";
import { Login } from "./login.ts";

/** An application process on its own machine. It outlives disasters. */
export interface Application extends Caller {
  readonly name: string;
  readonly client: Client;
  readonly login: Login;
  readonly random: RandomStream;
  /** Called with the path of each request. */
  onRequest: (path: string) => void;
  readonly sleep: (delayMs: number) => Promise<void>;
}

/** Handles the errors that an application must expect during faults. Any other error fails the simulation. */
export function tolerateOutage(error: unknown): void {
  // A new cluster reaches level 3 only after all of its members have started.
  if (isCode(error, EtcdErrorCode.FeatureLevelTooLow)) return;
  if (!isRetryable(error) && !isLost(error)) throw error;
}

/** All applications. */
export class Fleet {
  readonly world: World;
  readonly http: ClientHttp;
  readonly applications: Application[] = [];
  readonly #recoveries: Recoveries;
  /** The process that has applied the most changes in each cluster. Its store stays readable after it has exited. */
  readonly #newest = new Map<SimCluster, Incarnation>();

  constructor(recoveries: Recoveries) {
    this.#recoveries = recoveries;
    this.world = recoveries.cluster.world;
    this.http = new ClientHttp(recoveries);
  }

  get cluster(): SimCluster {
    return this.#recoveries.cluster;
  }

  /** See {@link Recoveries.indexEpoch}. */
  get indexEpoch(): number {
    return this.#recoveries.indexEpoch;
  }

  /** Whether the plan has ended, after which applications start no new work. */
  get isDraining(): boolean {
    return this.world.nowMs > this.cluster.shape.planEndMs;
  }

  /** Starts a process. Half of the clients know only the load balancer, and the others also know the founders. */
  start(name: string): Application {
    const random = this.world.random(name);
    const process = new SimProcess(this.world, { clockOffsetMs: 0 });
    const direct = random.chance(0.5) ? this.cluster.founders.map(({ clientUrl }) => clientUrl) : [];
    const login = new Login(this.world);
    const client = new Client({
      endpoints: [BALANCER_URL, ...direct],
      prefix: APPLICATION_PREFIX,
      credentials: login.credentials,
      refreshCredentials: login.lookUp,
      probeAfterMs: 250, // the default with the system clock
      clock: {
        after: (delayMs, callback) => process.after(delayMs, callback),
        monotonicMs: () => process.now(),
      },
      random: () => random.below(1_000_000) / 1_000_000,
      transport: {
        send: (request) => {
          application.onRequest(request.path);
          return this.http.send(application, request);
        },
        close: () => Promise.resolve(),
      },
    });
    const application: Application = {
      name,
      client,
      random,
      process,
      host: { address: name, isPoweredOn: true, listener: null },
      login,
      buffers: null,
      onRequest() {},
      onChunk() {},
      sleep: (delayMs) => new Promise((resolve) => void process.after(delayMs, resolve)),
    };
    this.applications.push(application);
    return application;
  }

  /** Returns the latest value that any member has applied. During a recovery, no key exists. */
  committed(key: string): string | null {
    const { cluster } = this;
    for (const { running, lastReady } of cluster.machines) {
      const member = running?.server.readiness.isReady === true ? running : lastReady;
      if (member !== null && member.server.etcdIndex > (this.#newest.get(cluster)?.server.etcdIndex ?? 0))
        this.#newest.set(cluster, member);
    }
    return this.#newest.get(cluster)?.server.peek(`/1${APPLICATION_PREFIX}${key}`) ?? null;
  }
}
