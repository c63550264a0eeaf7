/**
 * Implements `fork`: a new run whose journal is a copy of another's, up to one call. The journal is written in chunks, so the
 * run is added with a delay and promoted once the copy is complete and its steps are shared. A repeated call with the same id resumes the copy. If the
 * delay ends first, a worker fails the run, and a repeated call replaces it.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  KeyReusedError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { NewJob } from '../../../../core/ports/jobs/job-store.ts'
import {
  hasEnded,
  type JournalEntry,
  type StoredJob,
  type StoredStatus,
} from '../../../../core/ports/jobs/stored-job.ts'
import { isSameValue } from '../../../../core/values/same-value.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { resolveAlias } from '../../core/outbox/aliases.ts'
import { prepareJob } from '../../core/producer.ts'
import { parseMeta, toJobError, versionOf } from '../../core/values.ts'
import { readHistory } from '../client/view.ts'
import type { Entry } from '../replay/entries.ts'
import { History } from '../replay/history.ts'
import type { ForkOptions } from '../types.ts'
import { findForkCall, selectForkEntries, tagsAt } from './fork-history.ts'
import {
  formatForkOf,
  hashForkCall,
  incompleteForkError,
  isForkAt,
  isIncompleteFork,
  isPartialCopy,
} from './fork-origin.ts'
import { pinSteps, releaseEndedRuns, type StoredRun, shareSteps } from './shared-steps.ts'

const chunkEntriesMax = 500
const chunkLengthMax = 1_000_000
/** A copy may take a minute, and a second for each million characters. */
const copyWithinMs = ({ textLength }: History): number => 60_000 + Math.floor(textLength / 1_000)
const unstarted: readonly StoredStatus[] = ['delayed', 'waiting']

interface Fork {
  readonly origin: StoredRun
  readonly job: NewJob
  readonly forkOf: string
  readonly copy: History
  readonly unshared: readonly number[]
}

export async function forkRun(
  client: JobClient,
  id: string,
  options: ForkOptions,
): Promise<string> {
  function onReadError(cause: unknown): never {
    if (!(cause instanceof OutcomeUnknownError)) throw cause
    throw new UnavailableError(
      `run "${id}" could not be read, so it was not forked: ${cause.message}`,
      { cause },
    )
  }
  const earlier = await findCopiedFork(client, id, options).catch(onReadError)
  if (earlier !== undefined) {
    const { stored, history } = earlier
    if (isHeldBack(stored)) {
      await queueFork(client, id, stored.id, history).catch((error: unknown) => {
        throw interruptedError(stored.id, error)
      })
    }
    return stored.id
  }
  const fork = await prepareFork(client, id, options).catch(onReadError)
  const forkId = fork.job.id
  const { isNew } = await client.add(fork.job).catch((error: unknown) => {
    throw outcomeOf(error) === 'unknown' ? interruptedError(forkId, error) : error
  })
  const result = await completeFork(client, fork, isNew).catch((error: unknown) => {
    throw outcomeOf(error) === 'invalid' ? error : interruptedError(forkId, error)
  })
  if (result === 'blocked')
    throw incompleteForkError(
      forkId,
      'it was signalled, cancelled or taken by a worker during the copy, so fork with another id',
    )
  if (result === 'discarded') return forkRun(client, id, { ...options, id: forkId })
  return forkId
}

/** The complete copy that an earlier call with these arguments has made. The original may have changed or expired since. */
async function findCopiedFork(
  client: JobClient,
  originId: string,
  options: ForkOptions,
): Promise<{ readonly stored: StoredJob; readonly history: History } | undefined> {
  const stored = options.id === undefined ? undefined : await client.getStored(options.id)
  if (stored === undefined) return undefined
  const { forkOf } = parseMeta(stored.meta)
  if (!isForkAt(forkOf, originId, hashForkCall(client.options.node.runtime, options)))
    return undefined
  const history = await readHistory(client, stored.id)
  return isIncompleteFork(forkOf, history) ? undefined : { stored, history }
}

const isHeldBack = ({ state, startedAtMs }: StoredJob): boolean =>
  state === 'delayed' && startedAtMs === undefined

/** A run that has not started is cancelled without a look at its journal, which would miss its pivot or compensations. */
const countsAsStarted = ({ isPastPivot, fork }: History): boolean =>
  isPastPivot || fork?.sharesSteps === true

async function queueFork(
  client: JobClient,
  originId: string,
  id: string,
  copy: History,
): Promise<void> {
  const { node, name: workflow } = client.options
  await client.write(
    countsAsStarted(copy)
      ? { id, from: ['running'], move: { to: 'wake' } }
      : { id, from: ['delayed'], move: { to: 'promote' } },
  )
  node.observer.event('workflowOperated', { workflow, id: originId, command: 'fork' })
}

function interruptedError(id: string, error: unknown): OutcomeUnknownError {
  // The error of an add names the remedy for `begin`.
  const isFromAdd = error instanceof OutcomeUnknownError && error.details?.id === id
  const cause = isFromAdd ? (error.cause ?? error) : error
  const message = `the fork "${id}" may be missing or incomplete; fork again with this id: ${errorMessage(cause)}`
  return new OutcomeUnknownError(message, { cause, details: { id } })
}

async function prepareFork(
  client: JobClient,
  idOrAlias: string,
  options: ForkOptions,
): Promise<Fork> {
  const { node } = client.options
  const stored = await client.get(idOrAlias)
  const id = stored?.id ?? (await resolveAlias(client, idOrAlias)) ?? idOrAlias
  const origin = stored ?? (await client.getStored(id))
  if (origin === undefined) {
    throw new InvalidArgumentError(
      `${client.subject} has no id "${id}": it was never begun, or is no longer retained`,
    )
  }
  const meta = parseMeta(origin.meta)
  if (meta.erased) throw new InvalidArgumentError(`run "${id}" of ${client.subject} was erased`)
  const history = await readHistory(client, id)
  const call = findForkCall(`run "${id}" of ${client.subject}`, history, options)
  const forkPosition = call.firstAt
  const { timeoutMs } = meta
  const {
    entries: selected,
    timers,
    lagMs,
    unshared,
  } = await selectForkEntries(client, origin, history, call)
  const sharesSteps = selected.some(({ entry }) => 'shared' in entry)
  const inheritsIds = selected.some(({ entry }) => entry.type === 'started' && entry.id)
  if (sharesSteps || inheritsIds) selected.push({ entry: { type: 'shared' } })
  const forked: Entry = {
    type: 'forked',
    id,
    parentId: history.fork?.parentId ?? meta.parent?.id,
    isStrict: history.isStrict ?? meta.isStrict === true,
    deadlineAtMs: timeoutMs && Math.floor(node.runtime.clock.wallMs()) + timeoutMs,
    ...(sharesSteps && { sharesSteps }),
    ...(timers && { timers }),
    ...(lagMs !== undefined && { lagMs }),
  }
  selected.push({ entry: forked })
  const forkOf = formatForkOf(origin, hashForkCall(node.runtime, options), history, forkPosition)
  const { group, priority } = origin
  const tags = tagsAt(history, forkPosition) ?? origin.tags
  const job = prepareJob(
    client,
    client.values.decodeInput(origin),
    {
      priority,
      delayMs: copyWithinMs(history),
      ...(options.id !== undefined && { id: options.id }),
      ...(group !== '' && { group }),
      ...(tags && { tags }),
    },
    { version: history.version ?? versionOf(meta), timeoutMs, forkOf, hasOldRules: !meta.rules },
  )
  const copy = new History(job.id, client.values)
  for (const { entry, key } of selected)
    copy.append(client.values.encodeEntry(job.id, 'an entry', entry, key), entry)
  return { origin: { job: origin, history }, job, forkOf, copy, unshared }
}

/**
 * Writes what the stored run lacks, and queues it. Other calls with the same id may do so concurrently, so each round reads the run
 * and takes the next step from what it finds: copy the rest of the journal, share the copied steps, and finally queue the run.
 * @returns `discarded` if an earlier, failed copy was deleted, and `blocked` if something else has written to the run.
 */
async function completeFork(
  client: JobClient,
  fork: Fork,
  isNew: boolean,
): Promise<'complete' | 'discarded' | 'blocked'> {
  const { forkOf, copy } = fork
  const { id } = fork.job
  const sharesSteps = copy.fork?.sharesSteps === true
  // The usual case needs no read: the run is new, and shares nothing.
  let isComplete = isNew && (await copyJournal(client, fork, 0)) && !sharesSteps
  while (!isComplete) {
    const stored = await client.getStored(id)
    if (stored === undefined) throw new Error('it is no longer stored')
    if (parseMeta(stored.meta).forkOf !== forkOf) {
      throw new KeyReusedError(`${client.subject} already has another run with the id "${id}"`, {
        details: { id },
      })
    }
    const history = await readHistory(client, id)
    if (!isIncompleteFork(forkOf, history)) {
      if (isHeldBack(stored)) break
      return 'complete'
    }
    if (history.length < stored.entries) throw new Error('it is no longer stored')
    // A worker has failed the run, because its delay ended before the copy did.
    if (stored.status === 'failed') {
      if (isNew) throw new Error('the copy took too long')
      if (sharesSteps) await releaseEndedRuns(client, fork.origin)
      await client.write({ id, from: ['failed'], seen: history.length, move: { to: 'delete' } })
      return 'discarded'
    }
    if (!isPartialCopy(forkOf, history) && !hasEnded(stored.status)) {
      await shareOrDiscard(client, fork.origin, { job: stored, history })
      continue
    }
    if (!unstarted.includes(stored.status) || !isPrefix(history, copy)) return 'blocked'
    isComplete = (await copyJournal(client, fork, history.length)) && !sharesSteps
  }
  await queueFork(client, fork.origin.job.id, id, copy)
  return 'complete'
}

/** A refused fork has run nothing, and frees its id. */
async function shareOrDiscard(
  client: JobClient,
  origin: StoredRun,
  fork: StoredRun,
): Promise<void> {
  const { id } = fork.job
  try {
    await shareSteps(client, origin, fork)
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    const end = client.values.encodeEnd(id, { status: 'failed', error: toJobError(error) })
    const move = { to: 'end', inMs: 0, ...end } as const
    if ((await client.write({ id, seen: fork.history.length, move })).outcome !== 'behind')
      throw error
  }
}

/** Entries refer to each other by position, so a copy cannot continue after a foreign entry. */
const isPrefix = (part: History, whole: History): boolean =>
  part.length < whole.length &&
  part.stored.every(
    ({ key }, at) => key === whole.stored[at]?.key && isSameValue(part.read(at), whole.read(at)),
  )

/** @returns `false` if someone else has changed the run. */
async function copyJournal(
  client: JobClient,
  { job, copy, origin, unshared }: Fork,
  fromAt: number,
): Promise<boolean> {
  await pinSteps(client, origin, unshared)
  for (let seen = fromAt; seen < copy.length;) {
    const entries = nextChunk(copy.stored, seen)
    const status =
      seen + entries.length === copy.length && countsAsStarted(copy) ? 'running' : undefined
    const { outcome } = await client.write({ id: job.id, from: unstarted, seen, entries, status })
    if (outcome !== 'applied') return false
    seen += entries.length
  }
  return true
}

function nextChunk(entries: readonly JournalEntry[], from: number): readonly JournalEntry[] {
  const chunk: JournalEntry[] = []
  let length = 0
  for (const entry of entries.slice(from, from + chunkEntriesMax)) {
    length += entry.value.length
    if (length > chunkLengthMax && chunk.length > 0) break
    chunk.push(entry)
  }
  return chunk
}
