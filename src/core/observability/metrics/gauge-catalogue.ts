/**
 * The gauge catalogue: which fields of which snapshot sections are metrics. Other sections are never read for a scrape.
 */
import type { Fields } from '../observer.ts'

export interface Gauge {
  readonly name: string
  readonly help: string
  /** One value, or one for each value of the label `state`. Values that are not numbers are skipped. */
  readonly of: ((snapshot: Fields) => unknown) | readonly string[]
}

export interface GaugeSection {
  /** The label for what follows the slash in the section's name. With `hasNames` there may be several. */
  readonly label?: string | readonly string[]
  /** The snapshot has `names`, a list of pairs: the values of the labels, and their fields. Its other fields have no label. */
  readonly hasNames?: true
  /** `max`: every node sees the same thing, so their values must not be added. */
  readonly aggregator: 'sum' | 'max'
  readonly gauges: readonly Gauge[]
}

const gauge = (name: string, help: string, of: Gauge['of']): Gauge => ({ name, help, of })
const oldest = ({ oldestMs }: Fields): number => Number(oldestMs) / 1_000
const watermarkAge = ({ watermarkAgeMs }: Fields): number =>
  Number(watermarkAgeMs ?? Number.NaN) / 1_000
const failingServers = ({ servers }: Fields): number | undefined =>
  (servers as readonly Fields[] | undefined)?.filter(({ state }) => state !== 'closed').length
const jobStates = ['delayed', 'waiting', 'running', 'compensating', 'parked', 'failed']
const transactionStates = ['open', 'parked', 'abandoned', 'failing', 'old']
const messageStates = ['ready', 'delayed', 'inFlight', 'blocked', 'dead']

export const gaugeSections: Readonly<Record<string, GaugeSection>> = {
  // First, before the reads below take connections.
  pools: {
    label: 'pool',
    aggregator: 'sum',
    gauges: [
      gauge('pool_connections', 'Open connections.', ['busy', 'idle']),
      gauge('pool_connections_max', 'The size of the pool.', (pool) => pool.connectionsMax),
      gauge('pool_waiting', 'Callers that wait for a connection.', (pool) => pool.waiting),
    ],
  },
  waiting: {
    label: 'queue',
    aggregator: 'sum',
    gauges: [
      gauge('queued_calls', 'Calls in a queue for slots, from its first waiter on.', [
        'running',
        'waiting',
      ]),
      gauge('queued_call_bytes', 'The size of the waiting calls.', (queue) => queue.waitingBytes),
    ],
  },
  queues: {
    label: 'queue',
    aggregator: 'max',
    gauges: [
      gauge('queue_messages', 'Messages in the queue.', messageStates),
      gauge('queue_oldest_seconds', 'How long the oldest ready message has waited.', oldest),
    ],
  },
  // Prometheus reserves the label `job`.
  'job-names': {
    label: 'name',
    aggregator: 'max',
    gauges: [
      gauge('jobs', 'Jobs or workflow runs of a name.', jobStates),
      gauge('job_ready', 'Those that need a worker now.', (of) => of.ready),
      gauge('job_in_flight', 'Those that a worker holds.', (of) => of.inFlight),
      gauge('job_oldest_seconds', 'How long the oldest ready one has waited.', oldest),
      gauge('job_paused', '1 while the name is paused.', (of) => Number(of.isPaused)),
    ],
  },
  'job-workers': {
    label: 'name',
    aggregator: 'sum',
    gauges: [
      gauge('job_worker_in_flight', 'Jobs or runs that this process holds.', (of) => of.inFlight),
      gauge('job_worker_concurrency', 'How many it may hold at once.', (of) => of.concurrency),
    ],
  },
  'open-transactions': {
    label: 'name',
    hasNames: true,
    aggregator: 'max',
    gauges: [
      gauge('transactions', 'Unfinished transactions in the store.', transactionStates),
      gauge('transaction_oldest_seconds', 'The age of the oldest in the state old, or 0.', oldest),
      gauge('transactions_partial', '1 while some are not counted.', (of) => Number(of.isPartial)),
    ],
  },
  unclaimed: {
    label: ['kind', 'name'],
    hasNames: true,
    aggregator: 'max',
    gauges: [
      gauge('unclaimed_work', 'Due work of a name that no process serves.', (of) => of.count),
      gauge('unclaimed_oldest_seconds', 'How long the oldest of it has been due.', oldest),
      gauge('unclaimed_partial', '1 while some work is not checked.', (of) => Number(of.isPartial)),
    ],
  },
  'outbox-backlogs': {
    label: 'outbox',
    aggregator: 'max',
    gauges: [
      gauge('outbox_messages', 'Unsent messages, up to 10,000.', ['waiting', 'dead']),
      gauge('outbox_oldest_seconds', 'How long the oldest unsent message has waited.', oldest),
    ],
  },
  'tried-branches': {
    label: 'name',
    aggregator: 'max',
    gauges: [
      gauge('branch_oldest_seconds', 'How long a TCC try has waited for its second phase.', oldest),
    ],
  },
  groups: {
    label: 'group',
    aggregator: 'max',
    gauges: [
      gauge('topic_waiting', 'Messages that the group has yet to handle.', (of) => of.waiting),
      gauge('topic_oldest_seconds', 'How long the oldest unhandled message has waited.', oldest),
    ],
  },
  consumers: {
    label: 'consumer',
    aggregator: 'sum',
    gauges: [
      gauge('consumer_in_flight', 'Messages that the consumer holds.', (of) => of.inHand),
      gauge('consumer_concurrency', 'Messages that it may handle at once.', (of) => of.concurrency),
    ],
  },
  aggregations: {
    label: 'aggregation',
    aggregator: 'max',
    gauges: [
      gauge(
        'aggregation_watermark_age_seconds',
        'How far the watermark is behind the clock.',
        watermarkAge,
      ),
    ],
  },
  policies: {
    label: 'policy',
    aggregator: 'sum',
    gauges: [gauge('policy_in_flight', 'Calls that run or wait in it.', (of) => of.inFlight)],
  },
  circuits: {
    label: 'policy',
    aggregator: 'max',
    gauges: [
      gauge('circuit_state', '1 for the state that it is in.', ['closed', 'halfOpen', 'open']),
      gauge('circuit_forced', '1 while a dynamic rule holds it.', (of) => Number(of.isForced)),
    ],
  },
  rpc: {
    aggregator: 'sum',
    gauges: [gauge('rpc_server_calls', 'Calls in the server.', ['running', 'queued'])],
  },
  locks: {
    aggregator: 'sum',
    gauges: [gauge('leases_held', 'Leases that this process holds.', (locks) => locks.total)],
  },
  caches: {
    label: 'cache',
    aggregator: 'sum',
    gauges: [
      gauge('cache_near_entries', 'Entries in the in-process tier.', (of) => of.nearEntries),
      gauge('cache_servers_failing', 'Servers whose circuit is open or half-open.', failingServers),
    ],
  },
  alerts: {
    label: 'alert',
    aggregator: 'max',
    gauges: [gauge('alert_raised', '1 while it is raised.', (of) => Number(of.state === 'raised'))],
  },
}
