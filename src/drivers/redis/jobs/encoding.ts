/**
 * Encodes the arguments of the Lua scripts for jobs, and parses their replies.
 *
 * The first argument of a script is one JSON text with all requests. Large strings follow as arguments of their own, so
 * that Lua never decodes or copies them. The names and tuple positions here must agree with the add scripts,
 * `exchange-script.ts` and `prelude.ts`. JSON's `null` is true in Lua, so an absent value is `undefined` in an object
 * and `false` in a tuple.
 */
import type {
  Exchange,
  ExchangeResult,
  JobMove,
  JobSuccessor,
  JobWrite,
  SurveyResult,
  WriteResult,
} from '../../../core/ports/jobs/job-exchange.ts'
import type { AddResult, NewJob } from '../../../core/ports/jobs/job-store.ts'
import {
  type JobState,
  type JobTags,
  type JournalEntry,
  neverMs,
  type StoredJob,
  type StoredStatus,
} from '../../../core/ports/jobs/stored-job.ts'
import { allowedStateList, keepsLaterEntries, repeatKeyOf } from '../../shared/jobs/write-rules.ts'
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
  if (!jobs.every(isPlainJob)) return [channel, jobs.map((job) => encodeJob(job, addArgument))]

  // The script finds the input and meta of each plain job by counting from the first.
  let firstIndex = 0
  for (const { input, meta } of jobs) {
    const index = addArgument(input)
    firstIndex ||= index
    addArgument(meta)
  }
  return [channel, jobs.map(({ id }) => id), firstIndex]
}

/** A tuple, because cjson decodes it faster than an object. The meta and the entry follow the input in ARGV. */
function encodeJob(job: NewJob, addArgument: AddArgument): unknown[] {
  const { debounce, entry, tags, dueAtMs, unique } = job
  const inputIndex = addArgument(job.input)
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
    inputIndex,
  ]
  if (tags === undefined && dueAtMs === undefined && unique === undefined) return tuple
  // In Lua, JSON's `null` would be a true value.
  return [...tuple, tags ?? false, dueAtMs ?? false, unique?.key ?? false, unique?.until ?? false]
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
  { writes, tends, take, survey }: Exchange,
  addArgument: AddArgument,
  sweepsTags: true | undefined,
): unknown {
  if (writes.length === 0) return { tends, take, survey, sweepsTags }
  const encoded = writes.map((write) => encodeWrite(write, addArgument))
  return { channel, writes: encoded, tends, take, survey, sweepsTags }
}

/** Values that may be large are replaced by their index in ARGV, so that Lua does not decode them. */
function encodeWrite(write: JobWrite, addArgument: AddArgument): object {
  const { id, lease, receipt, seen, clears, attempt, entries, output, tags, progress, move } = write
  if (move?.to === 'end' && isPlainCompletion(write))
    return [id, lease, receipt, move.inMs, addArgument(move.result)]
  return {
    id,
    lease,
    receipt,
    seen,
    clears,
    keepsLater: keepsLaterEntries(write) || undefined,
    attempt,
    tags,
    pin: write.status,
    from: write.from?.join(),
    states: allowedStateList(write),
    key: repeatKeyOf(write),
    progress: progress === undefined ? undefined : addArgument(progress),
    entries: entries?.length ? encodeEntries(entries, addArgument) : undefined,
    output: output?.length ? encodeOutput(output, addArgument) : undefined,
    ...(move && encodeMove(move, addArgument)),
  }
}

const encodeEntries = (entries: readonly JournalEntry[], addArgument: AddArgument): unknown[] =>
  entries.map(({ value, key = '' }) => [addArgument(value), key])

/** @returns the index of the first value, and their number. */
function encodeOutput(output: readonly string[], addArgument: AddArgument): unknown[] {
  const [firstIndex] = output.map((value) => addArgument(value))
  return [firstIndex, output.length]
}

function encodeMove(move: JobMove, addArgument: AddArgument): object {
  switch (move.to) {
    case 'renew':
      return { move: move.to, ms: move.inMs, probe: move.isProbe }
    case 'release':
      return { move: move.to, ms: move.inMs, requeue: move.requeue }
    case 'end':
      return { move: move.to, ms: move.inMs, ending: move.status, result: addArgument(move.result) }
    case 'reschedule': {
      const { inMs, atMs, priority, meta } = move
      const input = move.input === undefined ? undefined : addArgument(move.input)
      return { move: move.to, ms: inMs, at: atMs, priority, input, meta }
    }
    case 'retry':
      return { move: move.to, unique: move.unique }
    case 'delete':
      return {
        move: move.to,
        successor: move.successor && encodeSuccessor(move.successor, addArgument),
      }
    default:
      return { move: move.to }
  }
}

const encodeSuccessor = (job: JobSuccessor, addArgument: AddArgument): object => ({
  ...job.replaces,
  input: addArgument(job.input),
  meta: job.meta,
  group: job.group,
  priority: job.priority,
  delay: job.delayMs,
  at: job.dueAtMs,
  tags: job.tags,
  entries: encodeEntries(job.entries, addArgument),
})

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

const noMaintenance: readonly [JobReply[], number, number] = [[], neverMs, 0]

export function parseExchangeResult(reply: ExchangeReply, nowMs: number): ExchangeResult {
  const [written, taken, isTruncated, maintenance, groupCounts, pausedUntil = neverMs] = reply
  const [unreported, nextDue, hasMoreDue] = maintenance || noMaintenance
  const nextMs = Math.min(Number(nextDue), Number(pausedUntil))
  return {
    written: written === '' ? [] : written.split(',').map(parseWriteResult),
    taken: taken.map((job) => parseJob(job)),
    isTruncated: isTruncated === 1,
    unreported: unreported.map((job) => parseJob(job)),
    nextInMs: nextMs >= neverMs ? undefined : Math.max(0, nextMs - nowMs),
    hasMoreDue: hasMoreDue === 1,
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
  // The reply to a plain completion.
  if (text === 'completed') return { outcome: 'applied', state: 'ended', status: text, entries: 0 }
  const [outcome, state, status, entries] = text.split(' ')
  if (outcome === 'absent') return { outcome }
  return { outcome, state, status, entries: Number(entries) } as WriteResult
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
