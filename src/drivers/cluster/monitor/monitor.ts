/**
 * A member's HTTP endpoint for probes and Prometheus. It listens before the member reads its folder, so that a liveness probe
 * passes during a long recovery.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { CapabilityMissingError, isHoldfastError } from '../../../core/errors/errors.ts'
import { levelOf } from '../../../core/observability/event-catalogue.ts'
import { prometheus } from '../../../core/observability/metrics/prometheus.ts'
import {
  noLabels,
  type PrometheusRegistry,
  register,
} from '../../../core/observability/metrics/registry.ts'
import { textContentType, textRegistry } from '../../../core/observability/metrics/text-registry.ts'
import { type Observer, tellAll } from '../../../core/observability/observer.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { RaftHost, RaftHostStatus } from '../../../core/protocols/hosts/raft/types.ts'
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

export interface Monitor {
  /** With the port that was actually bound. */
  readonly address: string
  /** For the member. It feeds the metrics, and the observer of the options. */
  readonly observer: Observer
  /** Call this once the member runs. */
  watch(host: RaftHost, status: () => MonitoredStatus): void
  close(): Promise<void>
}

export interface MonitorOptions {
  readonly listen: string
  readonly heartbeatMs: number
  readonly observer: Observer | undefined
}

const healthTimeoutMs = 2_000
const snapshotEvents: Readonly<Record<string, string>> = {
  raftSnapshotSaved: 'saved',
  raftSnapshotSent: 'sent',
  raftSnapshotInstalled: 'installed',
}
/** The shipped alerts select these. They begin at 0, because `increase()` does not see the first increment of a new series. */
const alertedEvents = ['clusterQuotaExceeded', 'raftSnapshotNotSaved', 'raftFollowerLostEntries']

/** @throws {ConfigurationError} The address is in use. */
export async function openMonitor(runtime: Runtime, options: MonitorOptions): Promise<Monitor> {
  requireText('monitor', options.listen, 300)
  const { serveHttp } = runtime.network
  if (serveHttp === undefined) {
    throw new CapabilityMissingError('monitor is set, but this runtime cannot serve HTTP')
  }
  const registry = textRegistry()
  const metrics = prometheus(registry)
  let member: RaftHost | undefined

  metrics.count('clusterLeaderChanges', undefined, 0)
  for (const action of Object.values(snapshotEvents))
    metrics.count('clusterSnapshots', { action }, 0)
  for (const event of alertedEvents) metrics.count('events', { event, level: levelOf(event) }, 0)

  function countSnapshot(event: string): void {
    const action = snapshotEvents[event]
    if (action !== undefined) metrics.count('clusterSnapshots', { action })
  }

  async function respond(exchange: HttpExchange): Promise<void> {
    const [path] = exchange.target.split('?')
    const json = (status: number, body: object): void =>
      exchange.respond(status, { 'content-type': 'application/json' }, `${JSON.stringify(body)}\n`)
    if (path === '/metrics') {
      return exchange.respond(200, { 'content-type': textContentType }, await registry.metrics())
    }
    if (path === '/health/live') return json(200, { healthy: true })
    if (path !== '/health') return json(404, { paths: ['/health', '/health/live', '/metrics'] })
    const reason = await healthProblem(member)
    json(reason === undefined ? 200 : 503, { healthy: reason === undefined, reason })
  }

  const server = await serveHttp({
    listen: options.listen,
    connectionsMax: 256,
    bodyBytesMax: 0,
    idleMs: 60_000,
    accept: (exchange) => void runtime.tasks.spawn('serve the monitor', () => respond(exchange)),
  })
  return {
    address: server.address,
    observer: tellAll([options.observer ?? {}, metrics, { event: countSnapshot }]),
    watch(host, status) {
      member = host
      registerMemberGauges(registry, runtime, options.heartbeatMs, status)
      let countedTerm = 0
      host.observe(({ leader, term }) => {
        if (leader === undefined || term === countedTerm) return
        countedTerm = term
        metrics.count('clusterLeaderChanges')
      })
    },
    close: () => server.close(),
  }
}

/** A linearizable read proves that there is a quorum, and that this member has applied all that is committed. */
async function healthProblem(host: RaftHost | undefined): Promise<string | undefined> {
  if (host === undefined) return 'it is starting'
  const { leader, diskStalled } = host.status()
  if (diskStalled) return 'its disk is stalled'
  if (leader === undefined) return 'it has no leader'
  try {
    await host.readBarrier('quorum', { timeoutMs: healthTimeoutMs })
    return undefined
  } catch (error) {
    if (!isHoldfastError(error)) throw error
    return `it has not caught up with a quorum: ${errorMessage(error)}`
  }
}

interface MonitoredStatus extends RaftHostStatus {
  readonly stateBytes: number
  readonly stateBytesMax: number
}

type Gauge = readonly [
  name: string,
  help: string,
  of: (status: MonitoredStatus) => number | boolean,
]

const gauges: readonly Gauge[] = [
  ['has_leader', '1 while this member knows a leader.', (of) => of.leader !== undefined],
  ['is_leader', '1 while this member leads.', (of) => of.role === 'leader'],
  ['term', 'The Raft term.', (of) => of.term],
  ['commit_index', 'The last entry known to be committed.', (of) => of.commit],
  ['applied_index', 'The last entry applied to the state.', (of) => of.applied],
  ['snapshot_index', 'The last entry in the newest snapshot.', (of) => of.snapshotIndex],
  ['voters', 'Voters in the configuration.', (of) => of.configuration.voters.length],
  ['disk_stalled', '1 while a write to the disk hangs.', (of) => of.diskStalled === true],
  ['state_bytes', 'An estimate of the heap that the state takes.', (of) => of.stateBytes],
  ['state_quota_bytes', 'The quota of the state.', (of) => of.stateBytesMax],
  ['log_bytes', 'The size of the log on disk.', (of) => of.logBytes],
]

/** The Prometheus metrics of one member. Gauges are read from its status during a scrape. */
function registerMemberGauges(
  registry: PrometheusRegistry,
  { timers }: Runtime,
  heartbeatMs: number,
  status: () => MonitoredStatus,
): void {
  function gauge(name: string, help: string, read: () => Promise<number | undefined>): void {
    register(registry, {
      name: `cluster_${name}`,
      help,
      type: 'gauge',
      async collect() {
        const value = await read()
        return value === undefined ? [] : [{ labels: noLabels, value }]
      },
    })
  }

  /** Each check of the quorum marks all followers inactive until their next response, so one reading is not enough. */
  async function reachableVoters(): Promise<number | undefined> {
    const reachable = new Set<string>()
    for (let readings = 1; ; readings += 1) {
      const { id, role, followers, configuration } = status()
      if (role !== 'leader') return undefined
      reachable.add(id)
      for (const follower of followers) if (follower.active) reachable.add(follower.id)
      const { length } = configuration.voters.filter((voter) => reachable.has(voter))
      if (length === configuration.voters.length || readings === 4) return length
      await sleep(timers, Math.min(heartbeatMs, 1_000))
    }
  }

  for (const [name, help, of] of gauges) gauge(name, help, async () => Number(of(status())))
  gauge('reachable_voters', 'On the leader: voters that respond, with itself.', reachableVoters)
}
