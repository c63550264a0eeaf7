/**
 * Encodes the arguments of the Lua scripts for jobs, and parses their replies.
 */
import type {
  Exchange,
  ExchangeResult,
  JobWrite,
  SurveyResult,
  WriteResult,
} from '../../../core/ports/jobs/job-exchange.ts'
import type { AddResult, NewJob } from '../../../core/ports/jobs/job-store.ts'
import {
  type JobState,
  type JobTags,
  neverMs,
  type StoredJob,
  type StoredStatus,
} from '../../../core/ports/jobs/stored-job.ts'
import { allowedStateList, repeatKeyOf, successorOf } from '../../shared/jobs/write-rules.ts'
import { isPlainCompletion, isPlainJob } from './plain-jobs.ts'

/**
 * Passes a large string as a separate argument.
 * @returns its index in ARGV.
 */
export type AddArgument = (text: string) => number

/** How a missing Lua value arrives, which depends on the client and the protocol version. */
type LuaNil = null | false | undefined

export type JobReply = readonly [
  id: string,
  row: string,
  input: string,
  meta: string,
  progress?: string | LuaNil,
  result?: string | LuaNil,
  readyAt?: string,
  uncountedAttempt?: number,
]

export function encodeAddRequest(
  channel: string,
  jobs: readonly NewJob[],
  addArgument: AddArgument,
): unknown {
  if (jobs.every(isPlainJob)) {
    let lastIndex = 0
    for (const { input, meta } of jobs) {
      addArgument(input)
      lastIndex = addArgument(meta)
    }
    return [channel, jobs.map(({ id }) => id), lastIndex - 2 * jobs.length + 1]
  }
  const tuples = jobs.map((job) => {
    const { debounce, entry, tags, dueAtMs, unique } = job
    const index = addArgument(job.input)
    addArgument(job.meta)
    if (entry !== undefined) addArgument(entry.value)
    const tuple = [
      job.id,
      job.group,
      job.priority,
      job.delayMs,
      job.hasParent,
      debounce?.key ?? '',
      debounce?.delayMaxMs ?? 0,
      entry !== undefined,
      entry?.key ?? '',
      index,
    ]
    if (tags === undefined && dueAtMs === undefined && unique === undefined) return tuple
    return [...tuple, tags ?? false, dueAtMs ?? false, unique?.key ?? false, unique?.until ?? false]
  })
  return [channel, tuples]
}

export type AddReply = readonly (
  | readonly [place: number, outcome: 'debounced' | 'joined', id: string]
  | readonly [place: number, outcome: 'exists', input: string, meta: string]
)[]

export function parseAddResults(count: number, notAdded: AddReply): AddResult[] {
  const results: AddResult[] = Array(count).fill({ outcome: 'added' })
  for (const reply of notAdded) {
    results[reply[0] - 1] =
      reply[1] === 'exists'
        ? { outcome: reply[1], input: reply[2], meta: reply[3] }
        : { outcome: reply[1], id: reply[2] }
  }
  return results
}

export function encodeExchangeRequest(
  channel: string,
  { writes, tends: runsMaintenance, take, survey: countsRequest }: Exchange,
  addArgument: AddArgument,
  sweepsTags: true | undefined,
): unknown {
  if (writes.length === 0)
    return { tends: runsMaintenance, take, survey: countsRequest, sweepsTags }
  const encoded = writes.map((write) => encodeWrite(write, addArgument))
  return {
    channel,
    writes: encoded,
    tends: runsMaintenance,
    take,
    survey: countsRequest,
    sweepsTags,
  }
}

function encodeWrite(write: JobWrite, addArgument: AddArgument): object {
  const { id, lease, receipt, seen, clears, attempt, entries, output, tags, progress, move } = write
  const end = move?.to === 'end' ? move : undefined
  if (end && isPlainCompletion(write))
    return [id, lease, receipt, end.inMs, addArgument(end.result)]
  const change = move?.to === 'reschedule' ? move : undefined
  const successor = successorOf(move)
  return {
    id,
    lease,
    receipt,
    seen,
    clears,
    keepsLater: (write.keepsLater && clears && seen !== undefined) || undefined,
    attempt,
    tags,
    pin: write.status,
    from: write.from?.join(),
    states: allowedStateList(write),
    key: repeatKeyOf(write),
    progress: progress === undefined ? undefined : addArgument(progress),
    entries: entries?.length
      ? entries.map(({ value, key = '' }) => [addArgument(value), key])
      : undefined,
    output: output?.length
      ? [output.map((value) => addArgument(value))[0], output.length]
      : undefined,
    move: move?.to,
    ms: move && 'inMs' in move ? move.inMs : undefined,
    probe: move?.to === 'renew' ? move.isProbe : undefined,
    requeue: move?.to === 'release' ? move.requeue : undefined,
    ending: end?.status,
    result: end && addArgument(end.result),
    at: change?.atMs,
    priority: change?.priority,
    input: change?.input === undefined ? undefined : addArgument(change.input),
    meta: change?.meta,
    unique: move?.to === 'retry' ? move.unique : undefined,
    successor: successor && {
      ...successor.replaces,
      input: addArgument(successor.input),
      meta: successor.meta,
      group: successor.group,
      priority: successor.priority,
      delay: successor.delayMs,
      at: successor.dueAtMs,
      tags: successor.tags,
      entries: successor.entries.map(({ value, key = '' }) => [addArgument(value), key]),
    },
  }
}

export type ExchangeReply = readonly [
  written: string,
  taken: readonly JobReply[],
  isTruncated: number,
  maintenance:
    | readonly [
        unreported: readonly JobReply[],
        nextDue: string,
        hasMoreDue: number,
        hasStaleTags: number,
      ]
    | LuaNil,
  survey: string | LuaNil,
  pausedUntil?: string,
]

export function parseExchangeResult(reply: ExchangeReply, nowMs: number): ExchangeResult {
  const [written, taken, isTruncated, maintenance, groupCounts, pausedUntil = neverMs] = reply
  const nextMs = Math.min(maintenance ? Number(maintenance[1]) : neverMs, Number(pausedUntil))
  return {
    written: written === '' ? [] : written.split(',').map(parseWriteResult),
    taken: taken.map((job) => parseJob(job)),
    isTruncated: isTruncated === 1,
    unreported: maintenance ? maintenance[0].map((job) => parseJob(job)) : [],
    nextInMs: nextMs >= neverMs ? undefined : Math.max(0, nextMs - nowMs),
    hasMoreDue: maintenance ? maintenance[2] === 1 : false,
    surveyed: groupCounts ? parseGroupCounts(groupCounts, nowMs) : undefined,
  }
}

function parseGroupCounts(text: string, nowMs: number): SurveyResult {
  type Group = readonly [group: string, waiting: number, running: number, rate: string]
  const [limiterVersion, running, rate, rows]: [string, number, string, Group[] | object] =
    JSON.parse(text)
  // cjson writes an empty array as an object.
  const groups = (Array.isArray(rows) ? rows : []).map(
    ([group, waiting, groupRunning, groupRate]: Group) => ({
      group,
      waiting,
      running: groupRunning,
      rate: groupRate || undefined,
    }),
  )
  return { gate: Number(limiterVersion), nowMs, running, rate: rate || undefined, groups }
}

function parseWriteResult(text: string): WriteResult {
  if (text === 'completed') return { outcome: 'applied', state: 'ended', status: text, entries: 0 }
  const [outcome, state, status, entries] = text.split(' ')
  return (
    outcome === 'absent' ? { outcome } : { outcome, state, status, entries: Number(entries) }
  ) as WriteResult
}

/** The field `r` of a job's hash, in the order of `rowFields` in `prelude.ts`. */
export type JobRow = readonly [
  state: JobState,
  status: StoredStatus,
  group: string,
  priority: number,
  attempt: number,
  lease: string,
  entries: number,
  created: string,
  started: string,
  changed: string,
  due: string,
  order: string,
  pinned: boolean,
  child: boolean,
  receipt: string,
  retain: string,
  debounce: string,
  latest: string,
  tags?: JobTags | false,
  output?: number | false,
  unique?: string | false,
  kept?: boolean,
]

export function parseJob(
  [id, text, input, meta, progress, result, readyAt, attempt]: JobReply,
  row: JobRow = JSON.parse(text),
): StoredJob {
  return {
    id,
    state: row[0],
    status: row[1],
    input,
    meta,
    group: row[2],
    priority: row[3],
    tags: row[18] || undefined,
    attempt: attempt ?? row[4],
    lease: row[5] || undefined,
    receipt: row[14] || undefined,
    entries: row[6],
    progress: typeof progress === 'string' ? progress : undefined,
    result: typeof result === 'string' ? result : undefined,
    createdAtMs: Number(row[7]),
    startedAtMs: row[8] === '' ? undefined : Number(row[8]),
    changedAtMs: Number(row[9]),
    dueAtMs: Number(row[10]),
    readyAtMs: readyAt === undefined ? undefined : Number(readyAt),
  }
}

/** Omits the jobs that have expired at the server time `now`, unless `includesExpired` is set. */
export const parseVisibleJobs = (
  now: string,
  jobs: readonly JobReply[],
  includesExpired = false,
): readonly StoredJob[] =>
  jobs
    .map((job) => parseJob(job))
    .filter(({ state, dueAtMs }) => includesExpired || state !== 'ended' || dueAtMs > Number(now))
