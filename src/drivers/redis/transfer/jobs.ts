/**
 * The jobs and runs in Redis, for `holdfast move`. A page is one script. Jobs are read by status, then in the order of `list`,
 * each with its entries and its output, which may continue on later pages.
 */
import {
  LimitExceededError,
  OutcomeUnknownError,
  StoreBusyError,
} from '../../../core/errors/errors.ts'
import type { JobKind } from '../../../core/ports/jobs/job-store.ts'
import type { Collection, TransferPage } from '../../../core/ports/transfer/collection.ts'
import type { JobItem, NameItem, StoredJobItem } from '../../../core/ports/transfer/job-items.ts'
import type { RedisConnection } from '../client.ts'
import { type JobReply, type JobRow, parseJob } from '../jobs/encoding.ts'
import { createKeyPrefixes, statuses } from '../jobs/jobs.ts'
import { sequenceLimit } from '../jobs/prelude.ts'
import { readHashScript, setIfAbsentScript } from '../jobs/scripts.ts'
import { readJobsScript, readNameScript, writeJobsScript, writeNameScript } from './job-scripts.ts'

/** The last job that was read, and how many of its entries and output values were read. */
type ResumePoint = readonly [id: string, entries: number, outputs: number] | readonly []
type Cursor = readonly [statusIndex: number, ...ResumePoint]

/** A job that continues from an earlier page has only its id and `r`. */
type JobWithParts = readonly [
  job: JobReply | readonly [id: string, row: string],
  holdsUniqueKey: number,
  entries?: readonly (readonly [key: string, value: string])[],
  output?: readonly string[],
]
/** The last page of a status has no resume point. The reply is nil if the cursor's job no longer has that status. */
type JobPageReply = readonly [found: readonly JobWithParts[], ...ResumePoint] | null | false

export function redisJobCollection(
  connection: RedisConnection,
  namespace: string,
): Collection<JobItem> {
  const keyPrefix = createKeyPrefixes(namespace)
  const namesKey = [`${keyPrefix('')}names`]
  const runScript = <Reply>(script: string, name: string, values: readonly (string | number)[]) =>
    connection.script(script, [`${keyPrefix(name)}name`], values) as Promise<Reply>

  async function readKinds(): Promise<ReadonlyMap<string, JobKind>> {
    const fields = (await connection.script(readHashScript, namesKey, [])) as string[]
    return new Map(
      fields.flatMap((name, index) =>
        index % 2 === 0 ? [[name, fields[index + 1] as JobKind]] : [],
      ),
    )
  }

  async function readName(name: string): Promise<TransferPage<JobItem>> {
    const kind = (await readKinds()).get(name)
    if (kind === undefined) return { items: [] }
    const [paused, sequence, untilMs] = await runScript<unknown[]>(readNameScript, name, [])
    const local = {
      sequenceMax: Number(sequence || 0),
      ...(untilMs ? { pausedUntilMs: Number(untilMs) } : {}),
    }
    return { items: [{ type: 'name', kind, isPaused: paused === '1', local }], next: '[0]' }
  }

  async function readJobs(name: string, [index, ...after]: Cursor): Promise<TransferPage<JobItem>> {
    const status = statuses[index]
    if (status === undefined) return { items: [] }
    const reply = await runScript<JobPageReply>(readJobsScript, name, [status, ...after])
    if (!reply) {
      throw new StoreBusyError(
        `the jobs of "${name}" have changed since the move began; stop all processes of the namespace, and move to an empty target`,
      )
    }
    const [jobs, ...last] = reply
    const items = jobs.flatMap((job) => toItems(job, after))
    const next: Cursor = last.length === 0 ? [index + 1] : [index, ...last]
    if (items.length === 0 && last.length === 0) return readJobs(name, next)
    return { items, next: JSON.stringify(next) }
  }

  async function writeName(name: string, { kind, isPaused, local }: NameItem): Promise<void> {
    // The upper half of the range is reserved for jobs that are added later.
    if (local.sequenceMax >= sequenceLimit / 2) {
      throw new LimitExceededError(
        `the jobs of "${name}" are numbered up to ${local.sequenceMax}; Redis takes numbers below ${sequenceLimit / 2}`,
      )
    }
    await connection.script(setIfAbsentScript, namesKey, [name, kind])
    await runScript(writeNameScript, name, [
      Number(isPaused),
      local.sequenceMax,
      local.pausedUntilMs ?? 0,
    ])
  }

  return {
    names: async () => [...(await readKinds()).keys()].sort(),
    read: (name, after) =>
      after === undefined ? readName(name) : readJobs(name, JSON.parse(after)),
    async write(name, items) {
      if (items[0]?.type === 'name') await writeName(name, items[0])
      if (items.every(({ type }) => type === 'name')) return undefined
      const incomplete = await runScript<unknown>(writeJobsScript, name, encodeItems(items))
      if (typeof incomplete !== 'string') return undefined
      throw new OutcomeUnknownError(
        `Redis has lost a part of the job "${incomplete}" of "${name}" that was moved before; move to an empty target`,
      )
    },
  }
}

function toItems(
  [job, holdsUniqueKey, entries, output]: JobWithParts,
  after: ResumePoint,
): JobItem[] {
  const id = job[0]
  const row: JobRow = JSON.parse(job[1])
  const { 0: state, 10: due } = row
  const expiresAtMs = state === 'ended' ? Number(due) : undefined
  const isContinued = job.length === 2
  const [, entriesBefore = 0, outputsBefore = 0] = isContinued ? after : []
  const items: JobItem[] = isContinued ? [] : [toJobItem(job, row, holdsUniqueKey === 1)]
  for (const [index, [key, value]] of entries?.entries() ?? []) {
    const position = entriesBefore + index + 1
    items.push({ type: 'entry', id, position, value, key: key || undefined, expiresAtMs })
  }
  for (const [index, value] of output?.entries() ?? [])
    items.push({ type: 'output', id, position: outputsBefore + index + 1, value, expiresAtMs })
  return items
}

function toJobItem(reply: JobReply, row: JobRow, holdsUniqueKey: boolean): StoredJobItem {
  const { readyAtMs: _, ...job } = parseJob(reply, row)
  const { 11: order, 12: hasStatusOverride, 13: hasParent, 15: retain, 16: key, 17: latest } = row
  return {
    type: 'job',
    ...job,
    isPinned: hasStatusOverride,
    hasParent,
    retainMs: job.state === 'reporting' ? Number(retain) : undefined,
    debounce: key === '' ? undefined : { key, latestAtMs: Number(latest) },
    uniqueKey: (holdsUniqueKey && row[20]) || undefined,
    expiresAtMs: job.state === 'ended' ? job.dueAtMs : undefined,
    local: { sequence: Number(order) % sequenceLimit },
  }
}

/** The fields are in the order of `JobRow`. A field that is unused before a used one is `false`. */
function toJobRow(job: StoredJobItem): JobRow {
  const row = [
    job.state,
    job.status,
    job.group,
    job.priority,
    job.attempt,
    job.lease ?? '',
    job.entries,
    String(job.createdAtMs),
    String(job.startedAtMs ?? ''),
    String(job.changedAtMs),
    String(job.dueAtMs),
    String((1_000 - job.priority) * sequenceLimit + job.local.sequence),
    job.isPinned,
    job.hasParent,
    job.receipt ?? '',
    String(job.retainMs ?? ''),
    job.debounce?.key ?? '',
    String(job.debounce?.latestAtMs ?? ''),
  ] as const
  if (job.uniqueKey !== undefined) return [...row, job.tags ?? false, false, job.uniqueKey]
  return job.tags === undefined ? row : [...row, job.tags]
}

/** `index` is where its row stands in ARGV. Its input, meta, progress and result follow. */
type EncodedJob = readonly [id: string, index: number, hasProgress: boolean, hasResult: boolean]
/** Consecutive entries or output values of one job. The values stand in ARGV from `index` on, one for each of `keys`. */
type EncodedPart = [id: string, type: string, position: number, index: number, keys: string[]]

/** Builds the arguments of `writeJobsScript`: one JSON text that describes the page, and then the large strings. */
function encodeItems(items: readonly JobItem[]): readonly string[] {
  const values = ['']
  const jobs: EncodedJob[] = []
  const parts: EncodedPart[] = []
  let currentPart: EncodedPart | undefined
  for (const item of items) {
    if (item.type === 'job') {
      const { id, input, meta, progress, result } = item
      jobs.push([id, values.length + 1, progress !== undefined, result !== undefined])
      values.push(JSON.stringify(toJobRow(item)), input, meta)
      if (progress !== undefined) values.push(progress)
      if (result !== undefined) values.push(result)
      currentPart = undefined
    } else if (item.type !== 'name') {
      if (currentPart?.[0] !== item.id || currentPart[1] !== item.type) {
        currentPart = [item.id, item.type, item.position, values.length + 1, []]
        parts.push(currentPart)
      }
      currentPart[4].push((item.type === 'entry' && item.key) || '')
      values.push(item.value)
    }
  }
  values[0] = JSON.stringify({ jobs, parts })
  return values
}
