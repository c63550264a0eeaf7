/**
 * A member's HTTP endpoint for probes and Prometheus. It listens before the member reads its folder, so that a liveness probe
 * passes during a long recovery.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { CapabilityMissingError, isHoldfastError } from '../../../core/errors/errors.ts'
import { levelOf } from '../../../core/observability/event-catalogue.ts'
import { prometheus } from '../../../core/observability/metrics/prometheus.ts'
import { textContentType, textRegistry } from '../../../core/observability/metrics/text-registry.ts'
import { type Observer, tellAll } from '../../../core/observability/observer.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { RaftHost } from '../../../core/protocols/hosts/raft/types.ts'
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type MonitoredStatus, registerMemberGauges } from './member-metrics.ts'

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
