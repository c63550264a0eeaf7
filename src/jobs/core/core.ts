/**
 * The client for the stored jobs of one name. Both `job()` and `workflow()` use it to add, read, change and wait for jobs.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import {
  CapabilityMissingError,
  InvalidArgumentError,
  isHoldfastError,
  KeyReusedError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../errors.ts'
import type { JobWrite, WriteResult } from '../../ports/jobs/job-exchange.ts'
import type { AddResult, JobKind, JobStore, NewJob } from '../../ports/jobs/job-store.ts'
import type { JournalEntry, StoredStatus } from '../../ports/jobs/stored-job.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { sharedAbortController } from '../../runtime/lifecycle/shared-signal.ts'
import { subscribers } from '../../runtime/notifier.ts'
import { batchesOf } from './batches.ts'
import type { Begun, JobStats } from './contract.ts'
import type { CoreOptions, JobCore } from './core-contract.ts'
import { historyOf } from './history/history.ts'
import { recorderOf } from './history/recorder.ts'
import { listedOf, merged, pagesOf, summaryOf } from './listing.ts'
import { adminOf, requireKey, retainMsOf } from './options.ts'
import { resolveAlias } from './outbox/aliases.ts'
import { reporter } from './parents.ts'
import { prepareJob } from './prepare.ts'
import { retentionOf } from './retention.ts'
import { sameValue } from './same-value.ts'
import { type PageSize, pageSize } from './store/page-size.ts'
import { encodeValue, encodeWithToJson, type JobValues, jobValues } from './values.ts'
import { waitersOf } from './waiting/waiters.ts'
import { changes, run, type WaitingPlan, wait, watch } from './waiting/waiting.ts'
import { liveWorkers } from './worker/presence.ts'

const ofJobs = ['delayed', 'waiting', 'running', 'completed', 'failed', 'cancelled'] as const
export const statusesOf: Readonly<Record<JobKind, readonly StoredStatus[]>> = {
  job: ofJobs,
  workflow: [...ofJobs, 'compensating', 'parked'],
}
const journalPageMax = 500
/** For how long, and for how many jobs, `wait` assumes that a missing job is still in its transaction or in the outbox. */
const expected = { forMs: 60_000, countMax: 10_000 } as const

export function jobCore(options: CoreOptions): JobCore {
  const { node, name, kind } = options
  const { runtime, observer } = node
  const subject = `${kind} "${name}"`
  // A workflow continues with the stored copy of a value, so `toJSON` would silently change its type.
  const encode = kind === 'job' ? encodeWithToJson : encodeValue
  const values = jobValues(node.encryption, name, subject, encode)
  const closed = sharedAbortController()
  const opened = openOnce(() => published(options, closed.signal))
  const open = (): Promise<JobStore> =>
    closed.signal.aborted ? Promise.reject(closed.signal.reason) : opened()
  const batches = batchesOf(node, opened, name)
  const waiters = waitersOf(node, name, subject, closed.signal)
  const localHints = subscribers<'ready' | 'interrupted'>()
  const report = reporter(node, name, opened, { values, write: batches.write })
  const retention = retentionOf(options, opened)
  const recorder = recorderOf(node)
  const expectedSince = new Map<string, number>()
  const journalPage = pageSize(journalPageMax)
  const outputPage = pageSize(1_000)
  const labels = { name }
  const requireOpen = (id: string): void => {
    requireKey(`id of ${subject}`, id)
    if (closed.signal.aborted) throw closed.signal.reason
  }

  function begun(job: NewJob, added: AddResult): Begun {
    if (added.outcome === 'exists') requireSameInput(subject, values, job, added)
    if (added.outcome === 'added') observer.count(`${kind}sBegun`, labels)
    return {
      id: 'id' in added ? added.id : job.id,
      isNew: added.outcome === 'added',
    }
  }

  async function write(one: JobWrite): Promise<WriteResult> {
    requireOpen(one.id)
    const written = await batches.write(one)
    if (written.outcome !== 'applied') return written
    const isQueued = written.state === 'waiting' || one.move?.to === 'reschedule'
    localHints.notify(isQueued ? 'ready' : 'interrupted')
    if (one.move?.to === 'end') {
      retention.trimSoon(one.move.status)
      recorder.count(name, one.move.status)
    }
    waiters.pollSoon()
    return written
  }

  const core: JobCore = {
    options,
    subject,
    values,
    open,
    internals: {
      waiters,
      localHints,
      report,
      retention,
      recorder,
      closed: closed.signal,
      current: () => opened.current,
    },
    prepare: (input, begin, extras) => prepareJob(core, input, begin, extras),
    begun,
    async add(job) {
      if (closed.signal.aborted) throw closed.signal.reason
      const added = await batches.add(job).catch((error: unknown) => {
        throw withId(error, job.id)
      })
      if (added.outcome === 'added') localHints.notify('ready')
      return begun(job, added)
    },
    expect(id) {
      if (expectedSince.size >= expected.countMax)
        expectedSince.delete(expectedSince.keys().next().value as string)
      expectedSince.set(id, runtime.clock.monotonicMs())
    },
    write,
    async cancel(id, from) {
      const end = values.end(id, { status: 'cancelled' })
      const written = await write({
        id,
        from,
        move: { to: 'end', inMs: retainMsOf(options, end.status), ...end },
      })
      if (written.outcome !== 'applied') return written
      observer.count(`${kind}sEnded`, { name, status: end.status })
      // If this fails, a worker notifies the parent later.
      const child = written.state === 'reporting' && (await batches.get(id).catch(() => undefined))
      if (child) await report(child)
      return written
    },
    discard: async (id) => (await write({ id, move: { to: 'delete' } })).outcome === 'applied',
    async get(id) {
      requireOpen(id)
      return batches.get(id)
    },
    journal: async (id, after = 0) => wholeJournal(await opened(), name, id, after, journalPage),
    async output(id, after) {
      const store = await open()
      if (store.output === undefined)
        throw new CapabilityMissingError(`the driver of ${subject} keeps no streams`)
      const reading = store.output(name, id, after, outputPage.current)
      return outputPage.read(reading, (values) => values.map(({ length }) => length))
    },
    summaryOf: (job) => summaryOf(values, job),
    async *list(page = {}) {
      const pages = pagesOf(node, `list() of ${subject}`, statusesOf[kind], page)
      for await (const job of merged(await open(), name, pages, page)) {
        yield listedOf(values, job)
      }
    },
    stats: async () => statsOf(await open(), name, kind),
    history: (given) => historyOf(core, given),
    workers: async () => liveWorkers(node, adminOf(await open(), `workers() of ${subject}`), name),
    async pause(isPaused) {
      await (await open()).pause(name, isPaused)
      observer.event(isPaused ? 'jobsPaused' : 'jobsResumed', { kind, name })
      localHints.notify('ready')
    },
    wait: (id, waiting) => wait(plan, id, waiting),
    run: (job, waiting) => run(plan, job, waiting),
    watch: (id, waiting) => watch(plan, id, waiting),
    changes: (id, waiting) => changes(plan, id, waiting),
    async close(reason) {
      closed.abort(reason)
      await Promise.all([retention.close(), recorder.flush()])
    },
  }
  const isExpected = (id: string): boolean =>
    runtime.clock.monotonicMs() - (expectedSince.get(id) ?? Number.NEGATIVE_INFINITY) <
    expected.forMs
  const isInstant = options.retainMs === 0 || options.retainFailedMs === 0
  const plan: WaitingPlan = {
    ...core,
    waiters,
    timers: runtime.timers,
    closed: closed.signal,
    isExpected,
    keepExpired: retention.keepExpired,
    getExpired: batches.getExpired,
    async getIfInstant(id) {
      const job = isInstant ? await batches.getExpired(id) : undefined
      if (job === undefined || !isExpected(id)) return job
      // Ignore an expired job that had the same id before this one was begun.
      const ageMs = runtime.clock.monotonicMs() - (expectedSince.get(id) as number)
      return job.changedAtMs >= Math.floor(runtime.clock.wallMs() - ageMs) ? job : undefined
    },
    resolveAlias: (id) => resolveAlias(core, id),
  }
  return core
}

/** Declares the name, and publishes its counts as metrics until `closed` aborts. */
async function published(options: CoreOptions, closed: AbortSignal): Promise<JobStore> {
  const { node, name, kind } = options
  const store = await declared(options)
  if (closed.aborted || options.isPublished === false) return store
  const read = async (): Promise<object> => ({ name, kind, ...(await statsOf(store, name, kind)) })
  closed.addEventListener('abort', node.observer.snapshot(`job-names/${name}`, read), {
    once: true,
  })
  return store
}

async function declared({
  node,
  name,
  kind,
  retainedMax,
  retainedFailedMax,
}: CoreOptions): Promise<JobStore> {
  const store = await node.port('jobs')
  if ((retainedMax ?? retainedFailedMax) !== undefined)
    adminOf(store, `retainedMax of ${kind} "${name}"`)
  const stored = await store.declare(name, kind).catch((error: unknown) => {
    if (outcomeOf(error) !== 'unknown') throw error
    // The caller's operation is `not-applied`: it was not sent yet, and declaring is idempotent.
    throw new UnavailableError(`${kind} "${name}" could not be opened: ${errorMessage(error)}`, {
      cause: error,
    })
  })
  if (stored === kind) return store
  throw new InvalidArgumentError(
    `"${name}" is stored as the name of a ${stored}; expected another name for this ${kind}, because jobs and workflows share their names`,
  )
}

function requireSameInput(
  subject: string,
  values: JobValues,
  job: NewJob,
  other: { input: string; meta: string },
): void {
  const { id } = job
  if (
    other.input === job.input ||
    sameValue(values.readInput(job), values.readInput({ id, ...other }))
  )
    return
  throw new KeyReusedError(
    `${subject} already has the id "${id}" with another input; use a new id, or discard the old one after it has ended`,
    { details: { id } },
  )
}

/** After an unknown outcome, the caller needs the id (which may be generated) to look the job up or to retry. */
function withId(error: unknown, id: string): unknown {
  if (!isHoldfastError(error) || error.outcome !== 'unknown') return error
  const message = `"${id}" may have been stored; begin it again with this id: ${error.message}`
  return new OutcomeUnknownError(message, { cause: error, details: { ...error.details, id } })
}

export async function wholeJournal(
  store: JobStore,
  name: string,
  id: string,
  after: number,
  size: PageSize = pageSize(journalPageMax),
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

async function statsOf(
  store: JobStore,
  name: string,
  kind: JobKind,
): Promise<JobStats<StoredStatus>> {
  const { statuses, ready, oldestMs, leased, isPaused } = await store.counts(name)
  const counts = Object.fromEntries(
    statusesOf[kind].map((status) => [status, statuses[status] ?? 0]),
  )
  return {
    ...(counts as Record<StoredStatus, number>),
    ready,
    oldestMs,
    inFlight: leased,
    isPaused,
  }
}
