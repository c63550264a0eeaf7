/**
 * For each kind of work, finds the names that have due work and no process. A process of an earlier release announces nothing, so each
 * reader also looks for a sign that the work is being done.
 */

import type { Stores } from '../../core/ports/driver.ts'
import { listUserNames } from '../../core/ports/jobs/job-store.ts'
import type { StoredRecord } from '../../core/ports/record-store.ts'
import { cursorOf } from '../../core/primitives/cron/clock-gaps.ts'
import { isDue } from '../../core/primitives/decision/attention/attention.ts'
import { readOpenDecisions } from '../../core/primitives/decision/attention/open-decisions.ts'
import { decisionSpace } from '../../core/primitives/decision/conditional-write.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { readAnnouncedWorkers } from '../../features/jobs/core/worker/presence.ts'
import { parseState, scheduleSpace } from '../../features/jobs/schedule/schedule-record.ts'
import { createDueTimesCache, setsSpace } from '../../features/jobs/schedules/stored-schedule.ts'
import { listOutboxes, readBacklog } from '../../features/messaging/outbox/backlog.ts'
import { findLeasePrefix } from '../../features/messaging/outbox/relay-lease.ts'
import { watchedHalfMessages } from '../../features/messaging/transactional-message/check-back.ts'
import { watchedWebhooks } from '../../features/messaging/webhook/watched.ts'
import { watchedTransactions } from '../../features/transactions/find-transactions/progress.ts'
import type { ExistingPort } from './existing-ports.ts'
import type { ServedNames } from './served-names.ts'

export interface UnclaimedWork {
  /** Such as `job`, `saga` or `outbox destination`. */
  readonly kind: string
  readonly name: string
  /** A lower bound, if the backlog is large. */
  readonly count: number
  /** How long the oldest item has been due. */
  readonly oldestMs: number
}

export interface ReadContext {
  readonly runtime: Runtime
  readonly namespace: string
  readonly served: ServedNames
  open<Name extends ExistingPort>(port: Name): Promise<Stores[Name] | undefined>
  /** Chooses those to read now, of names that cost a query each. */
  choose(names: readonly string[]): readonly string[]
}

export type Reader = (context: ReadContext) => AsyncIterable<UnclaimedWork>

async function* readJobs({ open, choose }: ReadContext): AsyncIterable<UnclaimedWork> {
  const jobs = await open('jobs')
  if (jobs?.admin === undefined) return
  const active = (await listUserNames(jobs)).filter(({ isPaused }) => !isPaused)
  if (active.length === 0) return
  const served = new Set((await readAnnouncedWorkers(jobs.admin)).map(({ name }) => name))
  const kinds = new Map(active.map(({ name, kind }) => [name, kind]))
  for (const name of choose([...kinds.keys()].filter((name) => !served.has(name)))) {
    const { ready, leased, oldestMs } = await jobs.counts(name)
    if (ready > 0 && leased === 0)
      yield { kind: kinds.get(name) ?? 'job', name, count: ready, oldestMs }
  }
}

async function* readQueues({ open, served, choose }: ReadContext): AsyncIterable<UnclaimedWork> {
  const queues = await open('queues')
  if (queues?.admin === undefined) return
  // Dead letters wait for an operator, and have an alert of their own.
  const names = (await queues.admin.names()).filter(
    (name) => !name.endsWith('.dead') && !served.has(['consumer', name]),
  )
  for (const name of choose(names)) {
    const { ready, inFlight, oldestMs } = await queues.stats(name)
    if (ready === 0 || inFlight > 0 || (await queues.admin.isPaused(name))) continue
    yield { kind: 'queue', name, count: ready, oldestMs }
  }
}

/** By the prefix of their keys. */
const decisionKinds: Readonly<Record<string, readonly [kind: string, partKind: string]>> = {
  saga: ['saga', 'global transaction'],
  commit: ['transaction', 'global transaction'],
  choreography: ['choreography', 'choreography'],
  webhook: ['webhook', 'webhook'],
  'half-message': ['transactional message', 'transactional-message'],
  'checked-message': ['transactional message', 'transactional-message'],
}

async function* readDecisions({
  runtime,
  open,
  served,
}: ReadContext): AsyncIterable<UnclaimedWork> {
  const records = await open('records')
  if (records?.listDue === undefined || !records.capabilities.due) return
  const [earliest] = await records.listDue(decisionSpace, { prefix: '', limit: 1 })
  if (!isDue(earliest?.dueInMs)) return
  const families = [...watchedTransactions, ...watchedHalfMessages, watchedWebhooks]
  const decisions = await readOpenDecisions(records, families, runtime.clock.wallMs())
  for (const { name, stored, unownedMs } of decisions.open) {
    const [kind = '', partKind = ''] = decisionKinds[stored.key.split('/', 1).join()] ?? []
    if (unownedMs === undefined || served.has([partKind, name])) continue
    yield { kind, name, count: 1, oldestMs: unownedMs }
  }
}

const dueTimesOf = createDueTimesCache('a stored schedule')
/** A run that has been open for longer than this is taken for that of a crashed process. */
const openRunMaxMs = 3_600_000

function overdueMsOf({ key, value }: StoredRecord, nowMs: number): number {
  const state = parseState(key, value)
  const isRunning = state.open.some(({ dueMs }) => nowMs - dueMs < openRunMaxMs)
  if (state.line === undefined || state.isPaused || isRunning) return 0
  const idleSinceMs = Math.max(cursorOf(state, nowMs), state.recent?.at(-1)?.endedAtMs ?? 0)
  return nowMs - (dueTimesOf(state.line, state.throughMs - 1).next(idleSinceMs) ?? nowMs)
}

async function* readSchedules(context: ReadContext): AsyncIterable<UnclaimedWork> {
  const { runtime, open, served, choose } = context
  const records = await open('records')
  if (records === undefined) return
  for (const record of await records.list(scheduleSpace, { limit: 1_000 })) {
    if (served.has(['schedule', record.key])) continue
    const oldestMs = overdueMsOf(record, runtime.clock.wallMs())
    if (oldestMs > 0) yield { kind: 'schedule', name: record.key, count: 1, oldestMs }
  }
  const sets = (await records.list(setsSpace, { limit: 1_000 })).map(({ key }) => key)
  for (const name of choose(sets.filter((set) => !served.has(['schedules', set])))) {
    const listed = await records.listDue?.(`schedules/${name}`, { prefix: '', limit: 100 })
    for (const { dueInMs } of listed ?? []) {
      if (dueInMs < 0) yield { kind: 'schedule', name, count: 1, oldestMs: -dueInMs }
    }
  }
}

async function* readOutboxes(context: ReadContext): AsyncIterable<UnclaimedWork> {
  const { runtime, namespace, open, served, choose } = context
  const database = await open('database')
  if (database === undefined) return
  const hasRelay = async (name: string): Promise<boolean> => {
    const prefix = await findLeasePrefix({ runtime }, database)
    if (prefix === undefined) return false
    const holders = await (await open('leases'))?.read(prefix + name)
    return holders !== undefined && holders.length > 0
  }
  for (const name of choose(await listOutboxes(database, namespace))) {
    const isAnnounced = served.has(['outbox', name])
    if (!isAnnounced && (await hasRelay(name))) continue
    const backlog = await readBacklog(database, `${namespace}/${name}`, runtime.clock.wallMs())
    for (const { target, ...waiting } of backlog) {
      const [kind = '', destination = ''] = target.split(/\/(.*)/s)
      const isNamed = kind === 'queue' || kind === 'topic'
      if (!isAnnounced) yield { kind: 'outbox', name, ...waiting }
      else if (isNamed && !served.has(['outbox', name], [kind, destination])) {
        yield { kind: 'outbox destination', name: destination, ...waiting }
      }
    }
  }
}

/** By what they read, for messages. */
export const readers: Readonly<Record<string, Reader>> = {
  jobs: readJobs,
  queues: readQueues,
  'transactions and webhooks': readDecisions,
  schedules: readSchedules,
  outboxes: readOutboxes,
}

/** Any process with a free slot takes due work within this time. */
const pickupMs = 5_000

/** One entry for each name. */
export async function findUnclaimed(
  reader: Reader,
  context: ReadContext,
): Promise<UnclaimedWork[]> {
  const byName = new Map<string, UnclaimedWork>()
  for await (const work of reader(context)) {
    const key = `${work.kind}/${work.name}`
    const { count = 0, oldestMs = 0 } = byName.get(key) ?? {}
    const merged = { count: count + work.count, oldestMs: Math.max(oldestMs, work.oldestMs) }
    byName.set(key, { ...work, ...merged })
  }
  return [...byName.values()].filter(({ oldestMs }) => oldestMs >= pickupMs)
}
