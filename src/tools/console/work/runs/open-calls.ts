/**
 * The true status of a run's open calls. The journal says only that a call has not ended; whether anything works on it
 * follows from the row of the run, and for a child from the child's row.
 *
 * `readSnapshot` reads the rows, and all else is pure. `rowStatus` judges a job or run as a whole, and `callStatus` one open
 * call. `deriveActivity` chooses the call that best explains what a run is doing.
 */

import type { JobName, JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded, neverMs, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { parseMeta, versionOf } from '../../../../features/jobs/core/values.ts'
import { decodeAttempt } from '../../../../features/jobs/core/worker/lease-format.ts'
import { readAnnouncedWorkers } from '../../../../features/jobs/core/worker/presence.ts'
import { toCallView } from '../../../../features/jobs/workflow/client/view.ts'
import type { CallRecord } from '../../../../features/jobs/workflow/replay/call-record.ts'
import { parseCallKey } from '../../../../features/jobs/workflow/replay/entries.ts'
import type { History } from '../../../../features/jobs/workflow/replay/history.ts'
import { readEach } from '../stores.ts'
import type { RunActivity } from './types.ts'

export type OpenCall = Pick<
  CallRecord,
  'key' | 'kind' | 'isWork' | 'startedAtMs' | 'dueAtMs' | 'child' | 'errors'
>
type Child = NonNullable<OpenCall['child']>
export type LiveStatus = Pick<RunActivity, 'status' | 'sinceMs' | 'dueAtMs'>

/** The rows that statuses depend on, at one time. */
export interface StoreSnapshot {
  readonly nowMs: number
  readonly names: ReadonlyMap<string, JobName>
  /** The versions that live workers support, by name. */
  readonly versions: ReadonlyMap<string, readonly number[]>
  /** Whether the store keeps a list of workers. */
  readonly knowsWorkers: boolean
  /** Keyed by `childKey`. An `undefined` value means that the store lacks the child, and a missing key that it was not read. */
  readonly children: ReadonlyMap<string, StoredJob | undefined>
}

export const childrenMax = 250
const needsWorker = 'waiting-for-a-worker'
/** Allows for clock skew, and for the time that an idle worker needs to fetch the job. */
const graceMs = 1_000
/** A parent stores the id of a child before it adds the child. */
const startingMs = 10_000
/** A worker that lacks a run's version repeatedly postpones the run by less than this. */
const skipDelayMs = 6_000

const childKey = ({ name, id }: Child): string => JSON.stringify([name, id])

export async function readSnapshot(
  store: JobStore,
  nowMs: number,
  calls: readonly OpenCall[],
): Promise<StoreSnapshot> {
  const names = new Map((await store.names()).map((jobName) => [jobName.name, jobName]))
  const childRefs = calls.flatMap(({ child }) => child ?? []).slice(0, childrenMax)
  const children = new Map<string, StoredJob | undefined>()
  for (const child of childRefs) children.set(childKey(child), undefined)
  const stored = [...new Set(childRefs.map(({ name }) => name))].filter((name) => names.has(name))
  await readEach(stored, async (name) => {
    const ids = childRefs.filter((child) => child.name === name).map(({ id }) => id)
    for (const job of await store.get(name, [...new Set(ids)]))
      children.set(childKey({ name, id: job.id }), job)
  })
  const versions = new Map<string, number[]>()
  for (const { name, definition } of store.admin ? await readAnnouncedWorkers(store.admin) : []) {
    const numbers = definition?.versions.map(({ version }) => version) ?? []
    versions.set(name, [...(versions.get(name) ?? []), ...numbers])
  }
  return { nowMs, names, versions, knowsWorkers: store.admin !== undefined, children }
}

/** Newest first. */
export function listOpenCalls(history: History, run: StoredJob): CallRecord[] {
  if (hasEnded(run.status)) return []
  // A fork, a resumed run or a compensation waits again for a key that it had.
  const isOpen = ({ key, end }: CallRecord): boolean =>
    end === undefined || history.tickets.byCall.get(key)?.state === 'requested'
  return [...history.records.values()]
    .filter((record) => isOpen(record) && record.kind !== 'begin')
    .filter((record) => toCallView(history, record, false).status !== 'cancelled')
    .sort((a, b) => b.lastAt - a.lastAt)
}

export function findLastEnded({ records }: History): RunPosition['last'] {
  let last: CallRecord | undefined
  for (const record of records.values()) {
    if (record.end === undefined || record.kind === 'begin') continue
    if (last === undefined || record.lastAt > last.lastAt) last = record
  }
  return last && { key: last.key, endedAtMs: last.endedAtMs }
}

export function describeCall(key: string): { readonly type: string; readonly label: string } {
  const { kind, name, number, isUndo } = parseCallKey(key)
  const isNamed = kind === 'step' || kind === 'child' || kind === 'sleep' || kind === 'exclusive'
  const label = number === 1 ? name : `${name} #${number}`
  if (isUndo) return { type: 'compensation', label }
  return { type: isNamed ? kind : 'wait', label }
}

export const childLink = (
  { names }: StoreSnapshot,
  child: Child | undefined,
): RunActivity['link'] => child && { kind: names.get(child.name)?.kind ?? 'job', ...child }

const stalledStatus = ({ names }: StoreSnapshot, name: string, sinceMs: number): LiveStatus => ({
  status: names.get(name)?.isPaused ? 'paused' : needsWorker,
  sinceMs,
})

/** Without a worker nothing changes a row, so a delay or a lease may be long over. */
const isDue = ({ state, dueAtMs }: StoredJob, nowMs: number): boolean =>
  state === 'waiting' || dueAtMs < nowMs - graceMs

/** The version of a job or run, if it has live workers and none of them can execute it. */
export function findMissingVersion(
  snapshot: StoreSnapshot,
  name: string,
  job: StoredJob,
  version: number = versionOf(parseMeta(job.meta)),
): number | undefined {
  const versions = snapshot.versions.get(name) ?? []
  const isRun = snapshot.names.get(name)?.kind === 'workflow'
  // The worker of a job upgrades older inputs.
  const isKnown = versions.some((supported) =>
    isRun ? supported === version : supported >= version,
  )
  const hasWorkers = versions.length > 0
  return hasWorkers && !isKnown && !hasEnded(job.status) ? version : undefined
}

/** Why no worker would take the job or run if it were due, as a clause. */
export function findObstacle(
  snapshot: StoreSnapshot,
  name: string,
  job: StoredJob,
): string | undefined {
  if (snapshot.names.get(name)?.isPaused) return `${name} is paused`
  if (snapshot.knowsWorkers && !snapshot.versions.has(name)) return `${name} has no live worker`
  const version = findMissingVersion(snapshot, name, job)
  return version === undefined ? undefined : `no live worker has version ${version}`
}

/** A run keeps its status until a worker has seen the cancel. */
export const isCancelPending = ({ stop }: History, { status }: StoredJob): boolean =>
  stop !== undefined && stop.error === undefined && !hasEnded(status)

/** Returns the status of the job or run as a whole. */
function rowStatus(snapshot: StoreSnapshot, name: string, job: StoredJob): LiveStatus {
  const { state, status, changedAtMs: sinceMs } = job
  if (hasEnded(status) || status === 'parked') return { status, sinceMs }
  // A worker that lacks the version postpones the job, which then looks delayed although nothing will run it.
  const wasSkipped = status === 'delayed' && job.startedAtMs !== undefined
  const isSoonDue =
    wasSkipped || (state !== 'running' && job.dueAtMs < snapshot.nowMs + skipDelayMs)
  if (isSoonDue && findMissingVersion(snapshot, name, job) !== undefined)
    return { status: needsWorker }
  if (isDue(job, snapshot.nowMs)) return stalledStatus(snapshot, name, job.dueAtMs)
  if (state === 'running' || status === 'compensating') return { status, sinceMs }
  const dueAtMs = job.dueAtMs < neverMs ? job.dueAtMs : undefined
  // The row of a run does not say since when it sleeps or waits.
  if (status === 'running') return { status: 'waiting', dueAtMs }
  const isRetry = snapshot.names.get(name)?.kind === 'job' && decodeAttempt(job.attempt) > 0
  return { status: isRetry ? 'retrying' : 'delayed', sinceMs, dueAtMs }
}

function childStatus(snapshot: StoreSnapshot, child: Child, startedAtMs: number): LiveStatus {
  const job = snapshot.children.get(childKey(child))
  if (job !== undefined) return rowStatus(snapshot, child.name, job)
  const isGone = snapshot.children.has(childKey(child)) && startedAtMs < snapshot.nowMs - startingMs
  if (isGone) return { status: 'gone', sinceMs: undefined }
  return { status: 'pending', sinceMs: startedAtMs }
}

export function callStatus(
  snapshot: StoreSnapshot,
  name: string,
  run: StoredJob,
  call: OpenCall,
): LiveStatus {
  const { child, isWork, startedAtMs, dueAtMs, errors } = call
  if (child !== undefined) return childStatus(snapshot, child, startedAtMs)
  const { nowMs } = snapshot
  const isLeased = run.state === 'running' && !isDue(run, nowMs)
  const isParked = run.status === 'parked'
  // A sleep or a wait needs no worker until its time is over.
  const isOverdue = dueAtMs !== undefined && dueAtMs <= nowMs - graceMs
  if (!isWork && (isLeased || isParked || !isOverdue))
    return { status: 'waiting', sinceMs: startedAtMs, dueAtMs }
  if (isParked) return { status: 'parked', sinceMs: run.changedAtMs }
  // The due time of a step is that of its next attempt. A worker that has the run begins it at once.
  const isBackingOff = dueAtMs !== undefined && dueAtMs > nowMs - (isLeased ? 0 : graceMs)
  if (isBackingOff) return { status: 'retrying', sinceMs: errors.at(-1)?.endedAtMs, dueAtMs }
  if (isLeased) return { status: 'running', sinceMs: dueAtMs ?? startedAtMs }
  return stalledStatus(snapshot, name, dueAtMs ?? Math.min(run.dueAtMs, nowMs))
}

const waitStatuses: Readonly<Record<string, string>> = {
  sleep: 'sleeping',
  signal: 'waiting-for-a-signal',
  request: 'waiting-for-a-request',
  any: 'waiting-for-a-signal-or-request',
  exclusive: 'waiting-for-a-key',
}
/** A call with such a status explains a stuck run better than a newer call does. */
const blockedStatuses = ['gone', 'parked', 'paused', needsWorker, 'retrying']

/** What the journal, or its end, says about where a run is. */
export interface RunPosition {
  readonly open: readonly OpenCall[]
  readonly last?: Pick<CallRecord, 'key' | 'endedAtMs'> | undefined
  readonly parkedKey?: string | undefined
  readonly isCancelled?: boolean | undefined
  /** Earlier entries were not read. */
  readonly isPartial?: boolean | undefined
}

export function deriveActivity(
  snapshot: StoreSnapshot,
  name: string,
  run: StoredJob,
  { open, last, parkedKey, isPartial }: RunPosition,
): RunActivity | undefined {
  if (hasEnded(run.status)) return undefined
  const runStatus = rowStatus(snapshot, name, run)
  if (runStatus.status === 'parked')
    return { ...runStatus, ...(parkedKey !== undefined && describeCall(parkedKey)) }
  const calls = open.map((call) => ({ call, live: callStatus(snapshot, name, run, call) }))
  const blocked = blockedStatuses.flatMap(
    (status) => calls.find(({ live }) => live.status === status) ?? [],
  )
  const current = blocked[0] ?? calls[0]
  if (current === undefined) {
    // A run without an open call is released only by a worker that lacks its version or secret.
    const isSkipped =
      runStatus.status === 'waiting' && runStatus.dueAtMs !== undefined && !isPartial
    if (isSkipped) return { status: needsWorker }
    const isExecuting = runStatus.status === 'running' || runStatus.status === 'compensating'
    if (!isExecuting || last === undefined) return runStatus
    // A step is stored only once it has ended or has run for a second.
    return { ...runStatus, ...describeCall(last.key), isAfter: true, sinceMs: last.endedAtMs }
  }
  const { call, live } = current
  const isStalled = runStatus.status === needsWorker || runStatus.status === 'paused'
  const status = (live.status === 'waiting' && waitStatuses[call.kind]) || live.status
  const hasOthers = open.length > 1
  // Without the link, because it is not the child that waits.
  if (isStalled) return { ...runStatus, ...describeCall(call.key), hasOthers }
  return {
    ...live,
    status,
    ...describeCall(call.key),
    link: childLink(snapshot, call.child),
    hasOthers,
  }
}
