/**
 * The public API as a table, for tests: each function that users can reach, with good arguments and what else is legal in
 * their places.
 */

import { dashboard, inspectable } from '../../src/api/console.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { logger, openTelemetry, span, tellAll, traceRecorder } from '../../src/api/observability.ts'
import { policy, retry, timeout } from '../../src/api/resilience.ts'
import { bearerTokens } from '../../src/api/services.ts'
import * as transactions from '../../src/api/transactions.ts'
import { refuse } from '../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { holdfast } from '../../src/node/index.ts'
import {
  absent,
  any,
  notYet,
  only,
  optional,
  options,
  type Place,
  reason,
  signal,
  text,
  waiting,
} from './places.ts'
import { ofBackgroundJobs } from './public-background-jobs.ts'
import { ofBackups } from './public-backups.ts'
import { ofCaches } from './public-caches.ts'
import { ofClocks } from './public-clocks.ts'
import { ofCommits } from './public-commits.ts'
import { ofCoordination } from './public-coordination.ts'
import { ofDrivers, ofServers } from './public-drivers.ts'
import { ofGossip } from './public-gossip.ts'
import { ofHashTables } from './public-hash-tables.ts'
import { ofIds } from './public-ids.ts'
import { ofIsolation } from './public-isolation.ts'
import { ofJobs } from './public-jobs.ts'
import { type Connection, ofJoined } from './public-joined.ts'
import { ofKeyValueStores } from './public-key-value-stores.ts'
import { ofKeyspaces } from './public-keyspaces.ts'
import { ofLimits } from './public-limits.ts'
import { ofLogs } from './public-logs.ts'
import { ofMetrics } from './public-metrics.ts'
import { ofNotifications } from './public-notifications.ts'
import { ofQueues } from './public-queues.ts'
import { ofReplicas } from './public-replicas.ts'
import { ofSearch } from './public-search.ts'
import { ofServices } from './public-services.ts'
import { ofSessions } from './public-sessions.ts'
import { ofShards } from './public-shards.ts'
import { ofTopics } from './public-topics.ts'
import { ofWindows } from './public-windows.ts'
import { ofWorkloads } from './public-workloads.ts'

export interface Call {
  readonly call: (...values: never[]) => unknown
  readonly places: () => readonly Place[]
}

export interface Made {
  readonly calls: Readonly<Record<string, Call & { call(...values: unknown[]): unknown }>>
  /** What functions return: each of their methods is on the list, too. */
  readonly objects: Readonly<Record<string, object>>
  /** Functions without an argument that could be wrong. */
  readonly harmless: readonly string[]
}

const page = options({
  signal,
  after: optional({ ...text(), good: undefined }),
  limit: optional(only(10)),
})
/** A page after a letter that is not there is refused. */
export const letters: Place = options({
  ...page.fields,
  after: optional(notYet({ ...text(), good: undefined })),
})
export const work = async (): Promise<number> => 1
export const atOnce = (): number => 1

let names = 0
/** A new name for each call: the same one with other options would be an error of its own. */
export const named = (make: (name: string) => unknown, legal: readonly string[] = []): Place => ({
  get good() {
    return make(`name-${++names}`)
  },
  legal,
})
export const name = (): Place => named((fresh) => fresh, ['"__proto__"'])

type Calls = Record<string, Call>
export const row = (
  call: (...values: never[]) => unknown,
  places: () => readonly Place[],
): Call => ({
  call,
  places,
})

function ofMessaging(node: HoldfastNode): { calls: Calls; objects: Record<string, object> } {
  const [queues, topics, others] = [ofQueues(node), ofTopics(node), ofNotifications(node)]
  return {
    calls: { ...queues.calls, ...topics.calls, ...others.calls },
    objects: { ...queues.objects, ...topics.objects, ...others.objects },
  }
}

function ofTransactions(node: HoldfastNode): { calls: Calls; objects: Record<string, object> } {
  const once = transactions.idempotency(node, 'once', { ttlMs: 1_000 })
  const order = transactions.saga(node, 'order', { version: 1 }).step('pay', { run: () => 1 })
  const step = {
    run: only(work),
    compensate: optional(only(work)),
    pivot: optional(only(false)),
    timeoutMs: optional(only(50)),
    attemptsMax: optional(only(5)),
  }
  const fresh = (): transactions.Saga<unknown, object> =>
    transactions.saga(node, `saga-${++names}`, { version: 1 })
  const calls = {
    idempotency: row(transactions.idempotency, () => [
      only(node),
      name(),
      options({ ttlMs: only(1_000), retainMs: optional(only(5_000)) }),
    ]),
    'idempotency().run': row(once.run, () => [
      text(),
      any(1),
      only(work),
      options({ signal, waitMs: optional(only(5)) }),
    ]),
    findTransactions: row(transactions.findTransactions, () => [only(node), text()]),
    saga: row(
      (...values: Parameters<typeof transactions.saga>) =>
        transactions.saga(...values).step('pay', { run: work }),
      () => [
        only(node),
        named((fresh) => fresh),
        options({
          version: optional(only(1)),
          input: optional(only(undefined)),
          timeoutMs: optional(only(50)),
          concurrency: optional(only(5)),
          ttlMs: optional(only(1_000)),
        }),
      ],
    ),
    'saga().step': row(
      (...values: never[]) => (fresh().step as (...all: never[]) => unknown)(...values),
      () => [only('pay'), options(step)],
    ),
    'saga().each': row(
      (name: never, list: never) => fresh().each(name, list),
      () => [
        only('lines'),
        options({ items: only(work), run: only(work), concurrency: optional(only(2)) }),
      ],
    ),
    'saga().retryAll': row(order.retryAll, () => []),
    'saga().run': row(order.run, () => [any(1), options({ signal, id: optional(text()) })]),
    'saga().begin': row(order.begin, () => [any(1), options({ id: optional(text()) })]),
    'saga().wait': row(order.wait, () => [notYet(text()), notYet(waiting)]),
    'saga().find': row(order.find, () => [text()]),
    'saga().cancel': row(order.cancel, () => [text(), reason]),
    'saga().retry': row(order.retry, () => [text()]),
    'saga().rollBack': row(order.rollBack, () => [text(), reason]),
    'saga().force': row(order.force, () => [text(), reason]),
    'saga().parallel': row(
      (branches: never) => fresh().parallel(branches),
      () => [options({ a: only({ run: work }), b: only({ run: work }) })],
    ),
    'saga().skip': row(order.skip, () => [text(), optional(text('pay'))]),
  }
  const objects = { 'idempotency()': once, 'saga()': order }
  return { calls, objects }
}

function ofPolicies(node: HoldfastNode): { calls: Calls; objects: Record<string, object> } {
  const careful = policy(node, 'careful', [timeout({ timeoutMs: 50 })])
  const calls = {
    policy: row(policy, () => [only(node), name(), only([timeout({ timeoutMs: 50 })])]),
    timeout: row(timeout, () => [options({ timeoutMs: only(50) })]),
    retry: row(retry, () => [
      options({
        attemptsMax: only(3),
        idempotent: optional(only(true)),
        budgetShare: optional(only(0.1)),
      }),
    ]),
    'policy().run': row(careful.run, () => [
      only(work),
      options({ signal, fallback: optional(only(work)) }),
    ]),
    bearerTokens: row(bearerTokens, () => [
      options({ issuer: text(), audience: text(), keys: only({ keys: [{ kty: 'EC' }] }) }),
    ]),
    logger: row(logger, () => [only(console)]),
    openTelemetry: row(openTelemetry, () => [only({ trace: { getTracer: work } })]),
    tellAll: row(tellAll, () => [{ good: [], legal: ['a list'] }]),
    traceRecorder: row(traceRecorder, () => [
      options({
        slowMs: optional(only(1)),
        tracesMax: optional(only(1)),
        sampleShare: optional(only(1)),
      }),
    ]),
    'traceRecorder().read': row(traceRecorder().read, () => [text()]),
    'traceRecorder().find': row(traceRecorder().find, () => [
      options({
        text: optional({ good: 'a', legal: ['empty text', '"__proto__"'] }),
        tookMsMin: optional(only(1)),
        failed: optional(only(true)),
        order: optional(only('newest')),
        limit: optional(only(1)),
      }),
    ]),
    span: row(span, () => [only(node), text(), only(work)]),
  }
  return { calls, objects: { 'policy()': careful } }
}

function ofNode(node: HoldfastNode): { calls: Calls; objects: Record<string, object> } {
  const driver = optional(only(sqlite('/other.db')))
  const runtime = node.runtime
  const part = { signal: signal.good, stop: work }
  node.observer.command('a', { access: 'view' }, work)
  const calls = {
    holdfast: row(holdfast, () => [
      options({
        namespace: text(),
        process: optional(text()),
        listen: optional(text()),
        advertise: optional(text()),
        tls: absent,
        secrets: optional(only(['s'.repeat(32)])),
        leases: driver,
        otherwise: driver,
        observe: { good: [], legal: ['undefined', 'a list'] },
        runtime: notYet(optional(only(runtime))),
      }),
    ]),
    dashboard: row(dashboard, () => [only(node), options({ allow: only(work) })]),
    inspectable: row(inspectable, () => [
      only(node),
      options({ secret: absent, listen: { ...absent, either: ['undefined', '"__proto__"'] } }),
    ]),
    refuse: row(refuse, () => [any('sold out'), any({})]),
    'node.on': row(node.on, () => [text(), only(work)]),
    'node.emit': row(node.emit, () => [any('a'), any({})]),
    'node.hasEngine': row(node.hasEngine, () => [any('queues')]),
    'node.sharesDriver': row(node.sharesDriver, () => [any('jobs'), any('database')]),
    'node.engineOf': row(node.engineOf, () => [any('jobs')]),
    'node.driverOf': row(node.driverOf, () => [any('jobs')]),
    'node.hadPart': row(node.hadPart, () => [any('queue'), any('orders')]),
    'node.findPart': row(node.findPart, () => [any('queue'), any('orders')]),
    'node.ask': row(node.ask, () => [
      notYet(text(runtime.identity.process)),
      notYet(text()),
      any(null),
      options({ signal, timeoutMs: optional(only(50)) }),
    ]),
    'node.port': row(node.port, () => [only('leases')]),
    'node.part': row(node.part, () => [
      text(),
      name(),
      { good: {}, legal: [], either: ['undefined', 'an object'] },
      only(() => part),
    ]),
    sqlite: row(sqlite, () => [text(), options({ durability: optional(only('full')) })]),
  }
  return { calls, objects: { node } }
}

/** All of them, for this node. @param db an SQLite for participants. */
export function publicApi(node: HoldfastNode, db: object): Made {
  names = 0
  const areas = [ofCoordination, ofIds, ofMessaging, ofServices, ofTransactions, ofPolicies].map(
    (area) => area(node, db),
  )
  const all = [
    ...areas,
    ofNode(node),
    ofDrivers(node),
    ofServers(node),
    ofIsolation(node, db as Connection),
    ...[
      ofBackups,
      ofWorkloads,
      ofCaches,
      ofJobs,
      ofKeyspaces,
      ofLimits,
      ofMetrics,
      ofClocks,
      ofCommits,
      ofReplicas,
      ofLogs,
      ofGossip,
      ofWindows,
      ofHashTables,
      ofKeyValueStores,
      ofSessions,
      ofSearch,
      ofShards,
      ofBackgroundJobs,
    ].map((area) => area(node, db)),
    ofJoined(node, db as Connection),
  ]
  return {
    calls: Object.assign({}, ...all.map(({ calls }) => calls)),
    objects: Object.assign({}, ...all.map(({ objects }) => objects)),
    harmless: [
      'HoldfastError',
      'isHoldfastError',
      'isRefusal',
      'quiesce',
      'windDown',
      'backupEngine',
      'closePoolsAtStop',
      'outcomeOf',
      'NodeRefusedError',
      'WorkerHost',
      'fixedEndpoints',
      'ipHash',
      'leastActive',
      'leastConnections',
      'leastLoad',
      'leastResponseTime',
      'linearRegression',
      'naiveBayes',
      'optimistic',
      'timestampOrdering',
      'twoPhaseLocking',
      'powerOfTwo',
      'roundRobin',
      'smoothWeighted',
      'weightedRandom',
      'current',
      'list',
      'next',
      'recheck',
      'start',
      'stop',
      'stats',
    ],
  }
}
