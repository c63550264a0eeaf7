/**
 * `list`, and the summary of a stored job. The store lists one status at a time, so several are merged by time and id.
 */
import { InvalidArgumentError, outcomeOf } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireOneOf,
  requireOptions,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { requireTags } from '../../../core/options/tags.ts'
import type { JobPage, JobPosition, JobStore } from '../../../core/ports/jobs/job-store.ts'
import {
  hasEnded,
  neverMs,
  type StoredJob,
  type StoredStatus,
} from '../../../core/ports/jobs/stored-job.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { abortedWaitError } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { Target } from './internal-types.ts'
import { copyTags, isInvalidId, requireKey, requireTagSupport } from './options.ts'
import { createPageSize, jobLengths } from './store/page-size.ts'
import type { JobError, JobSummary, Listed, ListOptions, UnreadableValues } from './types.ts'
import { type JobValues, parseMeta, toJobError, versionOf } from './values.ts'
import { decodeAttempt, parseProcessName, readStartedAtMs } from './worker/lease-format.ts'

export const listNames: Readonly<Record<keyof ListOptions<unknown>, true>> = {
  status: true,
  group: true,
  tags: true,
  fromMs: true,
  toMs: true,
  order: true,
  after: true,
  limit: true,
  signal: true,
}
export const listAliases = {
  cursor: 'after',
  state: 'status',
  since: 'fromMs',
  until: 'toMs',
} as const
const names = optionNames<ListOptions<unknown>>(listNames, listAliases)
const pageMax = 100

export const toCursor = ({ changedAtMs, id }: JobPosition): string => `${changedAtMs}:${id}`

export function parseListCursor(cursor: string): JobPosition {
  const [, time, id] = (typeof cursor === 'string' && /^(\d{1,16}):(.+)$/s.exec(cursor)) || []
  if (id !== undefined && !isInvalidId(id)) return { changedAtMs: Number(time), id }
  throw new InvalidArgumentError(
    `after is ${shownValue(cursor)}; expected the cursor of a listed job`,
  )
}

/**
 * Validates the options of `list`, and returns the request for the first page of each status.
 * @param subject for example `list() of job "export"`.
 * @throws {InvalidArgumentError}
 */
export function toPageRequests(
  context: MisuseContext,
  subject: string,
  validStatuses: readonly StoredStatus[],
  options: ListOptions<StoredStatus>,
): readonly JobPage[] {
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(context, subject, options, names)
  return toPages(subject, validStatuses, options, options.after)
}

/** `toPageRequests` for a caller that has checked the names of the options. */
export function toPages(
  subject: string,
  validStatuses: readonly StoredStatus[],
  options: ListOptions<StoredStatus>,
  after?: string,
): readonly JobPage[] {
  const {
    status = validStatuses,
    group,
    tags,
    fromMs = 0,
    toMs = neverMs,
    order = 'newest',
    limit = pageMax,
  } = options
  const statuses = new Set<StoredStatus>(Array.isArray(status) ? status : [status])
  for (const selected of statuses) requireOneOf('status', selected, validStatuses)
  if (group !== undefined) requireKey('group', group)
  if (tags !== undefined) requireTags(`tags of ${subject}`, tags)
  requireInteger('fromMs', fromMs, 0, neverMs)
  requireInteger('toMs', toMs, 0, neverMs)
  requireOneOf('order', order, ['newest', 'oldest'])
  requireInteger('limit', limit, 1, Number.MAX_SAFE_INTEGER)
  const page = {
    group,
    tags: copyTags(tags),
    fromMs,
    toMs,
    isNewestFirst: order === 'newest',
    limit: Math.min(limit, pageMax),
  }
  const from = after === undefined ? undefined : parseListCursor(after)
  return [...statuses].map((selected) => ({ ...page, status: selected, after: from }))
}

async function* listPages(
  store: JobStore,
  name: string,
  first: JobPage,
  signal?: AbortSignal,
): AsyncGenerator<StoredJob, undefined> {
  requireTagSupport(store, name, first.tags)
  const size = createPageSize(first.limit)
  for (let page = first; ;) {
    if (signal?.aborted) throw abortedWaitError(signal)
    const reading = store.list(name, { ...page, limit: size.current })
    const { jobs, next } = await size.read(reading, (listing) => jobLengths(listing.jobs))
    yield* jobs
    if (next === undefined) return
    page = { ...page, after: next }
  }
}

export const comparePositions = (a: JobPosition, b: JobPosition): number =>
  a.changedAtMs - b.changedAtMs || compareIds(a.id, b.id)

/** Compares ids by code point, which matches the stores' UTF-8 byte order. `<` would compare UTF-16 units. */
export function compareIds(a: string, b: string): number {
  for (let at = 0; at < a.length || at < b.length; at += 1) {
    const difference = (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1)
    if (difference !== 0) return difference
  }
  return 0
}

export async function* listMerged(
  store: JobStore,
  name: string,
  pages: readonly JobPage[],
  { limit = Number.POSITIVE_INFINITY, order, signal }: ListOptions<StoredStatus>,
): AsyncIterable<StoredJob> {
  const direction = order === 'oldest' ? 1 : -1
  const sources = await Promise.all(
    pages.map(async (page) => {
      const jobs = listPages(store, name, page, signal)
      return { jobs, head: (await jobs.next()).value }
    }),
  )
  for (let left = limit; left > 0; left -= 1) {
    let first: (typeof sources)[number] | undefined
    for (const source of sources) {
      if (source.head === undefined) continue
      if (first?.head === undefined || direction * comparePositions(source.head, first.head) < 0)
        first = source
    }
    if (first?.head === undefined) return
    yield first.head
    if (left > 1) first.head = (await first.jobs.next()).value
  }
}

/** A value that cannot be decrypted or decoded is left out, so that it does not hide the jobs behind this one. */
export function toListedJob(
  values: JobValues,
  job: StoredJob,
  upgrade?: Target['upgrade'],
): Listed<JobSummary<unknown, unknown, StoredStatus>> {
  const cursor = toCursor(job)
  try {
    return { ...toSummary(values, job, upgrade), cursor }
  } catch {
    return { ...toPartialSummary(values, job, upgrade), cursor } // keeps each decoding error
  }
}

function toPartialSummary(values: JobValues, job: StoredJob, upgrade: Target['upgrade']) {
  const unreadable: { -readonly [Field in keyof UnreadableValues]: JobError } = {}
  function tryDecode<Value>(field: keyof UnreadableValues, read: () => Value): Value | undefined {
    try {
      return read()
    } catch (error) {
      unreadable[field] = toJobError(error, outcomeOf(error))
      return undefined
    }
  }
  const decodeEnd: JobValues['decodeEnd'] = (ended) => {
    const isFailed = ended.status === 'failed'
    const end = tryDecode(isFailed ? 'error' : 'result', () => values.decodeEnd(ended))
    if (end !== undefined) return end
    if (!isFailed) return { status: 'completed', result: undefined }
    // The types promise an error for this status.
    const cause = unreadable.error as JobError
    const message = `the stored error cannot be read: ${cause.message}`
    return { status: 'failed', error: { name: 'Error', message, outcome: 'unknown', cause } }
  }
  const decoders: Decoders = {
    decodeInput: () => tryDecode('input', () => values.decodeInput(job)),
    decodeProgress: (id, stored) => tryDecode('progress', () => values.decodeProgress(id, stored)),
    decodeEnd,
  }
  const meta = tryDecode('input', () => parseMeta(job.meta)) ? job.meta : '{}'
  const isReadable = tryDecode('input', () => [values.decodeInput(job)])
  return { ...toSummary(decoders, { ...job, meta }, isReadable && upgrade), unreadable }
}

type Decoders = Pick<JobValues, 'decodeInput' | 'decodeProgress' | 'decodeEnd'>

export function readUpgradedInput(
  values: Decoders,
  job: Pick<StoredJob, 'id' | 'input' | 'meta'>,
  upgrade: Target['upgrade'],
): { readonly input: unknown; readonly inputVersion?: number } {
  const input = values.decodeInput(job)
  if (upgrade === undefined) return { input }
  const inputVersion = versionOf(parseMeta(job.meta))
  try {
    const upgraded = upgrade(input, inputVersion)
    // Only a worker awaits an upgrade, and reports its rejection.
    const isAsync = catchRejection(upgraded, () => {})
    return isAsync ? { input: values.decodeInput(job), inputVersion } : { input: upgraded }
  } catch {
    // The job must stay visible, and its worker reports the error. The upgrade may have changed its copy.
    return { input: values.decodeInput(job), inputVersion }
  }
}

export function toSummary(
  values: Decoders,
  job: StoredJob,
  upgrade?: Target['upgrade'],
): JobSummary<unknown, unknown, StoredStatus> {
  const { id, state, status, group, priority, progress, createdAtMs, dueAtMs } = job
  const startedAtMs = readStartedAtMs(job)
  const { parent, attemptsMax, backoff, timeoutMs } = parseMeta(job.meta)
  const attempt = decodeAttempt(job.attempt)
  // A cancellation ends a lease without a receipt.
  const process =
    attempt === 0 || status === 'cancelled' ? undefined : parseProcessName(job.lease ?? job.receipt)
  return {
    id,
    status,
    ...readUpgradedInput(values, job, upgrade),
    ...(group !== '' && { group }),
    priority,
    ...(job.tags !== undefined && { tags: { ...job.tags } }),
    attempt,
    ...(process !== undefined && { process }),
    ...(attemptsMax !== undefined && { attemptsMax }),
    ...(backoff !== undefined && { backoff }),
    ...(timeoutMs !== undefined && { timeoutMs }),
    ...(progress !== undefined && { progress: values.decodeProgress(id, progress) }),
    ...(hasEnded(status) && { ...values.decodeEnd(job), endedAtMs: job.changedAtMs }),
    createdAtMs,
    ...(startedAtMs !== undefined && { startedAtMs }),
    ...(state === 'delayed' && dueAtMs < neverMs && { dueAtMs }),
    ...(parent !== undefined && { parent: { name: parent.name, id: parent.id } }),
  }
}
