/**
 * The client for the stored jobs of one name. Both `job()` and `workflow()` use it to add, read, change and wait for jobs.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CapabilityMissingError,
  InvalidArgumentError,
  isHoldfastError,
  KeyReusedError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { JobWrite, WriteResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { AddResult, JobKind, JobStore, NewJob } from '../../../core/ports/jobs/job-store.ts'
import type { JournalEntry, StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import { trackWrites } from '../../../core/primitives/calls/pending-writes.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { sharedAbortController } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import { isSameValue } from '../../../core/values/same-value.ts'
import { markFailure } from '../schedules/failure-markers.ts'
import { queryHistory } from './history/reader.ts'
import { getHistoryRecorder } from './history/recorder.ts'
import type { JobClient, JobClientOptions } from './internal-types.ts'
import { readUpgradedInput, toSummary } from './listing.ts'
import { requireAdmin, requireKey, resolveRetainMs } from './options.ts'
import { resolveAlias } from './outbox/aliases.ts'
import { createDebounceOrder, getAfterDelivery, withDeliveryWait } from './outbox/delivery.ts'
import { createParentNotifier } from './parent-notifier.ts'
import { createRetention } from './retention.ts'
import { createListMethods } from './search/one-name.ts'
import { createPageSize, type PageSize } from './store/page-size.ts'
import { createNameClient } from './store/store-client.ts'
import type { Begun, JobStats } from './types.ts'
import { createJobValues, parseMeta } from './values.ts'
import { createStatusPoller } from './waiting/status-poller.ts'
import { changes, run, type WaitContext, wait, watch } from './waiting/wait.ts'
import { listLiveWorkers } from './worker/presence.ts'

const jobStatuses = ['delayed', 'waiting', 'running', 'completed', 'failed', 'cancelled'] as const
export const statusesByKind: Readonly<Record<JobKind, readonly StoredStatus[]>> = {
  job: jobStatuses,
  workflow: [...jobStatuses, 'compensating', 'parked'],
}
const journalPageMax = 500
/** For how long, and for how many jobs, `wait` assumes that a missing job is still in its transaction. */
const pendingCommits = { forMs: 60_000, countMax: 10_000 } as const

export function createJobClient(options: JobClientOptions): JobClient {
  const { node, name, kind } = options
  const { runtime, observer } = node
  const subject = `${kind} "${name}"`
  const values = createJobValues(node.encryption, name, subject)
  const closed = sharedAbortController()
  const openStore = openOnce(() => openWithMetrics(options, closed.signal))
  const open = (): Promise<JobStore> =>
    closed.signal.aborted ? Promise.reject(closed.signal.reason) : openStore()
  const nameClient = createNameClient(node, openStore, name)
  const delivery = { node, name, open: openStore, signal: closed.signal }
  const sendWrite = withDeliveryWait(delivery, nameClient, () => openStore.current)
  const debounceOrder = createDebounceOrder(delivery)
  const poller = createStatusPoller(node, kind, name, closed.signal)
  const localNotifications = subscribers<'added' | 'ready' | 'interrupted'>()
  const notifyParent = createParentNotifier(options, openStore, {
    values,
    write: nameClient.write,
  })
  const retention = createRetention(options, openStore)
  const recorder = getHistoryRecorder(node)
  const expectedSince = new Map<string, number>()
  const journalPage = createPageSize(journalPageMax)
  const outputPage = createPageSize(1_000)
  const labels = { name }
  const requireOpen = (id: string): void => {
    requireKey(`id of ${subject}`, id)
    if (closed.signal.aborted) throw closed.signal.reason
  }

  function handleAddResult(job: NewJob, added: AddResult): Begun {
    if (added.outcome === 'exists') requireSameInput(client, job, added)
    if (added.outcome === 'added') observer.count(`${kind}sBegun`, labels)
    return {
      id: 'id' in added ? added.id : job.id,
      isNew: added.outcome === 'added',
    }
  }

  const onEnded: JobClient['internals']['onEnded'] = (id, { status, inMs }, keptForMs) => {
    observer.count(`${kind}sEnded`, { name, status })
    recorder.count(name, status)
    retention.trimSoon?.(status, keptForMs)
    if (status === 'failed') markFailure(options, id, inMs)
  }

  async function write(change: JobWrite): Promise<WriteResult> {
    requireOpen(change.id)
    // A handler would otherwise resume a new input from where the old one stopped.
    const hasNewInput = change.move?.to === 'reschedule' && change.move.input !== undefined
    const result = await sendWrite(
      hasNewInput ? { ...change, progress: values.encodeProgress(change.id, undefined) } : change,
    )
    if (result.outcome !== 'applied') return result
    const to = change.move?.to
    const isQueued =
      result.state === 'waiting' ||
      (result.state === 'delayed' && (to === 'reschedule' || to === 'delete'))
    localNotifications.notify(isQueued ? 'ready' : 'interrupted')
    if (change.move?.to === 'end') onEnded(change.id, change.move)
    poller.onWritten(change.id)
    return result
  }

  const client: JobClient = {
    options,
    subject,
    values,
    writes: trackWrites(node, subject),
    open,
    internals: {
      poller,
      localNotifications,
      notifyParent,
      retention,
      recorder,
      onEnded,
      closed: closed.signal,
      storeIfOpen: () => openStore.current,
    },
    handleAddResult,
    async add(job) {
      if (closed.signal.aborted) throw closed.signal.reason
      const relaying = job.debounce && debounceOrder.waitForRelay(job.debounce.key)
      if (relaying !== undefined) await relaying
      const sentAtMs = runtime.clock.monotonicMs()
      const added = await nameClient.add(job).catch((error: unknown) => {
        throw addIdToError(error, job.id)
      })
      const isDue = job.delayMs === 0 && job.dueAtMs === undefined
      if (added.outcome === 'added') {
        if (isDue) poller.onAdded(job.id, sentAtMs)
        if (added.taken === undefined) localNotifications.notify(isDue ? 'added' : 'ready')
      }
      return handleAddResult(job, added)
    },
    expectCommit(id, debounceKey) {
      if (debounceKey !== undefined) debounceOrder.remember(debounceKey, id)
      expectedSince.delete(id)
      for (const oldest of expectedSince.keys()) {
        if (expectedSince.size < pendingCommits.countMax && isExpected(oldest)) break
        expectedSince.delete(oldest)
      }
      expectedSince.set(id, runtime.clock.monotonicMs())
    },
    write,
    async cancel(id, from) {
      const end = values.encodeEnd(id, { status: 'cancelled' })
      const result = await write({
        id,
        from,
        move: { to: 'end', inMs: resolveRetainMs(options, end.status), ...end },
      })
      if (result.outcome === 'absent' || result.status !== 'cancelled') return result
      // A repeated cancel notifies too, because the child's name may have no worker that would do so later.
      const child =
        result.state === 'reporting' && (await nameClient.get(id).catch(() => undefined))
      if (child) await notifyParent(child)
      return result
    },
    discard: async (id) => (await write({ id, move: { to: 'delete' } })).outcome === 'applied',
    get: async (id) =>
      (await client.getStored(id)) ?? getAfterDelivery(delivery, id, nameClient.get),
    async getStored(id) {
      requireOpen(id)
      return nameClient.get(id)
    },
    journal: async (id, after = 0) => readJournal(await openStore(), name, id, after, journalPage),
    async output(id, after) {
      const store = await open()
      if (store.output === undefined)
        throw new CapabilityMissingError(`the driver of ${subject} keeps no streams`)
      const reading = store.output(name, id, after, outputPage.current)
      return outputPage.read(reading, (values) => values.map(({ length }) => length))
    },
    toSummary: (job) => toSummary(values, job, options.upgradeInput),
    ...createListMethods({ options, subject, values, open }, statusesByKind[kind]),
    stats: async () => readStats(await open(), name, kind),
    history: (query) => queryHistory(client, query),
    workers: async () =>
      listLiveWorkers(node, requireAdmin(await open(), `workers() of ${subject}`), name),
    async pause(isPaused) {
      await (await open()).pause(name, isPaused)
      observer.event(isPaused ? 'jobsPaused' : 'jobsResumed', { kind, name })
      localNotifications.notify('ready')
    },
    wait: (id, waiting) => wait(waitContext, id, waiting),
    run: (job, waiting, onStored) => run(waitContext, job, waiting, onStored),
    watch: (id, waiting) => watch(waitContext, id, waiting),
    changes: (id, waiting) => changes(waitContext, id, waiting),
    async close(reason, drainMs = 0) {
      closed.abort(reason)
      await client.writes.calls.drain(drainMs)
      await Promise.all([retention.close(), recorder.flush()])
    },
  }
  const isExpected = (id: string): boolean =>
    runtime.clock.monotonicMs() - (expectedSince.get(id) ?? Number.NEGATIVE_INFINITY) <
    pendingCommits.forMs
  const hasZeroRetention = options.retainMs === 0 || options.retainFailedMs === 0
  const waitContext: WaitContext = {
    ...client,
    poller,
    timers: runtime.timers,
    closed: closed.signal,
    isExpected,
    getAfterDelivery: (id, signal) => getAfterDelivery({ ...delivery, signal }, id, nameClient.get),
    keepExpired: retention.keepExpired,
    getExpired: nameClient.getExpired,
    async getIfZeroRetention(id) {
      const job = hasZeroRetention ? await nameClient.getExpired(id) : undefined
      if (job === undefined || !isExpected(id)) return job
      // Ignore an expired job that had the same id before this one was begun.
      const ageMs = runtime.clock.monotonicMs() - (expectedSince.get(id) as number)
      return job.changedAtMs >= Math.floor(runtime.clock.wallMs() - ageMs) ? job : undefined
    },
    resolveAlias: (id) => resolveAlias(client, id),
  }
  return client
}

/** Declares the name, and publishes its counts as metrics until `closed` aborts. */
async function openWithMetrics(options: JobClientOptions, closed: AbortSignal): Promise<JobStore> {
  const { node, name, kind } = options
  const store = await declareName(options)
  if (closed.aborted || options.isPublished === false) return store
  const read = async (): Promise<object> => ({
    name,
    kind,
    ...(await readStats(store, name, kind)),
  })
  closed.addEventListener('abort', node.observer.snapshot(`job-names/${name}`, read), {
    once: true,
  })
  return store
}

async function declareName({
  node,
  name,
  kind,
  retainedMax,
  retainedFailedMax,
}: JobClientOptions): Promise<JobStore> {
  const store = await node.port('jobs')
  if ((retainedMax ?? retainedFailedMax) !== undefined)
    requireAdmin(store, `retainedMax of ${kind} "${name}"`)
  const storedKind = await store.declare(name, kind).catch((error: unknown) => {
    if (outcomeOf(error) !== 'unknown') throw error
    // The caller's operation is `not-applied`: it was not sent yet, and declaring is idempotent.
    throw new UnavailableError(`${kind} "${name}" could not be opened: ${errorMessage(error)}`, {
      cause: error,
    })
  })
  if (storedKind === kind) return store
  throw new InvalidArgumentError(
    `"${name}" is stored as the name of a ${storedKind}; expected another name for this ${kind}, because jobs and workflows share their names`,
  )
}

function requireSameInput(
  { subject, values, options }: JobClient,
  job: NewJob,
  existing: { input: string; meta: string },
): void {
  const { id } = job
  if (parseMeta(existing.meta).erased) {
    const message = `${subject} already has the id "${id}", whose data was erased; use a new id`
    throw new KeyReusedError(message, { details: { id } })
  }
  if (
    existing.input === job.input ||
    isSameValue(values.decodeInput(job), values.decodeInput({ id, ...existing }))
  )
    return
  const [next, stored] = [job, { id, ...existing }].map(
    (one) => readUpgradedInput(values, one, options.upgradeInput).input,
  )
  if (isSameValue(next, stored)) return
  throw new KeyReusedError(
    `${subject} already has the id "${id}" with another input; use a new id, or discard the old one after it has ended`,
    { details: { id } },
  )
}

/** After an unknown outcome, the caller needs the id (which may be generated) to look the job up or to retry. */
function addIdToError(error: unknown, id: string): unknown {
  if (!isHoldfastError(error) || error.outcome !== 'unknown') return error
  const message = `"${id}" may have been stored; begin it again with this id: ${error.message}`
  return new OutcomeUnknownError(message, { cause: error, details: { ...error.details, id } })
}

export async function readJournal(
  store: JobStore,
  name: string,
  id: string,
  after: number,
  size: PageSize = createPageSize(journalPageMax),
): Promise<JournalEntry[]> {
  const entries: JournalEntry[] = []
  for (;;) {
    const limit = size.current
    const reading = store.journal(name, id, after + entries.length, limit)
    const page = await size.read(reading, (all) => all.map(({ value }) => value.length))
    entries.push(...page)
    if (page.length < limit) return entries
  }
}

async function readStats(
  store: JobStore,
  name: string,
  kind: JobKind,
): Promise<JobStats<StoredStatus>> {
  const { statuses, ready, oldestMs, leased, isPaused, pausedUntilMs } = await store.counts(name)
  const counts = Object.fromEntries(
    statusesByKind[kind].map((status) => [status, statuses[status] ?? 0]),
  )
  return {
    ...(counts as Record<StoredStatus, number>),
    ready,
    oldestMs,
    inFlight: leased,
    isPaused,
    ...(pausedUntilMs !== undefined && { pausedUntilMs }),
  }
}
