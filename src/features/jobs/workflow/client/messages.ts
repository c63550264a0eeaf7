/**
 * Signals and requests: how they are stored in a run's journal, and which runs accept them.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import {
  HoldfastError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { WriteResult } from '../../../../core/ports/jobs/job-exchange.ts'
import type { NewJob } from '../../../../core/ports/jobs/job-store.ts'
import type { JournalEntry, StoredStatus } from '../../../../core/ports/jobs/stored-job.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import { requireDepth } from '../../../../core/values/nesting.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { resolveAlias } from '../../core/outbox/aliases.ts'
import { parseMeta, versionOf } from '../../core/values.ts'
import { addRun, readEndedRun, replaceRun } from '../continuation/replace-run.ts'
import type { Entry, SignalEntry } from '../replay/entries.ts'
import { requireSamePayload } from './message-digest.ts'
import { readHistory } from './view.ts'

export interface Message {
  readonly kind: 'signal' | 'request'
  readonly name: string
  readonly payload: unknown
  /** For deduplication. */
  readonly id: string | undefined
  /** The caller of `ask` has chosen the id. */
  readonly hasOwnId?: boolean
  readonly digest?: string | undefined
}

export const statusesAcceptingMessages: readonly StoredStatus[] = [
  'delayed',
  'waiting',
  'running',
  'parked',
]
/** Each further try of `signalOrBegin` means that a whole run began and ended in between, or that one is about to end. */
const beginTriesMax = 10
const endingMs = 25

const hashKey = new Uint8Array(32)

/** A name may have a NUL, which some engines cannot store in a key. */
function toStorableKey(client: JobClient, key: string): string {
  if (!key.includes('\0')) return key
  const hash = client.options.node.runtime.cryptography.hmac(hashKey, key)
  return `${key.slice(0, key.indexOf(':'))}:#${hash}`
}

/** Release 0.3 stored such a key as it is, on the engines that can. */
async function isStoredUnhashed(client: JobClient, id: string, hashed: string): Promise<boolean> {
  const journal = await client.journal(id)
  return journal.some(({ key }) => key?.includes('\0') && toStorableKey(client, key) === hashed)
}

/** @throws {InvalidArgumentError} the payload cannot be stored. */
export function encodeMessage(client: JobClient, id: string, message: Message): JournalEntry {
  const { kind, name, payload } = message
  const key =
    message.id === undefined
      ? undefined
      : toStorableKey(client, `${kind}:${name.length}:${name}:${message.id}`)
  const atMs = Math.floor(client.options.node.runtime.clock.wallMs())
  const entry: Entry = {
    type: kind,
    name,
    atMs,
    ...(payload === undefined ? {} : { payload }),
    ...(message.hasOwnId && { hasOwnId: true as const }),
    ...(message.digest && { digest: message.digest }),
  }
  const subject = `payload of ${kind} "${name}"`
  requireDepth(subject, payload)
  return client.values.encodeEntry(id, subject, entry, key)
}

/** A client may outlive the change to a secret that it lacks, so a check expires. */
const verifiedForMs = 60_000
const verifiedUntilMs = new WeakMap<JobClient, number>()
const nowMs = (client: JobClient): number => client.options.node.runtime.clock.monotonicMs()
/** The reads in flight, by the id of the run. */
const secretChecks = new WeakMap<JobClient, Map<string, Promise<void>>>()

/** A read changes nothing, so its failure leaves no doubt. */
function throwNotSent(id: string, cause: unknown): never {
  if (!(cause instanceof OutcomeUnknownError)) throw cause
  const message = `run "${id}" could not be read, so nothing was sent: ${cause.message}`
  throw new UnavailableError(message, { cause })
}

async function checkSecret(client: JobClient, id: string): Promise<void> {
  const run = await client.getStored(id).catch((cause: unknown) => throwNotSent(id, cause))
  if (run === undefined) return
  client.values.requireSecret(run)
  verifiedUntilMs.set(client, nowMs(client) + verifiedForMs)
}

/**
 * One unreadable entry would block its run, so a client reads the run before each message until it has decrypted one.
 * Concurrent messages to one run wait for the same read, which keeps them in order.
 */
function requireSecret(client: JobClient, id: string): Promise<void> | undefined {
  const checks = secretChecks.get(client) ?? new Map<string, Promise<void>>()
  const isVerified = nowMs(client) < (verifiedUntilMs.get(client) ?? Number.NEGATIVE_INFINITY)
  if (checks.has(id) || isVerified) return checks.get(id)
  const check = checkSecret(client, id)
  secretChecks.set(client, checks.set(id, check))
  const forget = (): boolean => checks.delete(id)
  check.then(forget, forget)
  return check
}

/**
 * Appends the entry and wakes a suspended run, in one write. A run whose start is delayed stays delayed. `../worker/exits.ts`
 * explains why a leased run cannot miss the entry.
 */
export async function appendMessage(
  client: JobClient,
  id: string,
  entry: JournalEntry,
): Promise<WriteResult> {
  await requireSecret(client, id)
  const result = await client.write({
    id,
    from: statusesAcceptingMessages,
    entries: [entry],
    move: { to: 'wake' },
  })
  if (result.outcome === 'repeated') await requireSamePayload(client, id, entry)
  return result
}

/** @returns the status that refused it, `unknown` if there is no such run, or `undefined` if it is stored. */
export async function trySendSignal(
  client: JobClient,
  id: string,
  entry: JournalEntry,
): Promise<StoredStatus | 'unknown' | undefined> {
  if (entry.key?.startsWith('signal:#') && (await isStoredUnhashed(client, id, entry.key)))
    return undefined
  const result = await appendMessage(client, id, entry)
  if (result.outcome === 'absent') return 'unknown'
  if (result.outcome === 'refused') return result.status
  const { node, name } = client.options
  if (result.outcome === 'applied') node.observer.count('workflowSignalsSent', { name })
  return undefined
}

export function notRunningError(
  client: JobClient,
  id: string,
  status: string,
  kind: Message['kind'] = 'signal',
): HoldfastError {
  const state = status === 'unknown' ? 'does not exist' : `is ${status}`
  const message = `run "${id}" of ${client.subject} ${state}, so the ${kind} was not stored`
  return new HoldfastError('not-running', 'not-applied', message, { details: { id, status } })
}

export async function sendSignal(
  client: JobClient,
  id: string,
  entry: JournalEntry,
): Promise<void> {
  const refusingStatus = await trySendSignal(client, id, entry)
  if (refusingStatus !== undefined) throw notRunningError(client, id, refusingStatus)
}

/** The replacements of ended runs in flight, by id. Other senders of this process wait for them. */
const replacements = new WeakMap<JobClient, Map<string, Promise<unknown>>>()

/**
 * Signals the run if it accepts signals. Otherwise it adds a run, or replaces the one that has ended. Another sender can do the same at
 * any moment, so a lost race starts over with the signal.
 * @param job has the signal as its first entry.
 * @returns whether it has begun a run.
 */
export async function signalOrBegin(
  client: JobClient,
  job: NewJob,
  entry: JournalEntry,
): Promise<boolean> {
  const { id } = job
  const { values } = client
  const meta = parseMeta(job.meta)
  const { timeoutMs } = meta
  const orBegin = {
    input: values.decodeInput(job),
    version: versionOf(meta),
    ...(timeoutMs && { timeoutMs }),
  }
  const signal: SignalEntry = { ...(values.decodeEntry(id, entry) as SignalEntry), orBegin }
  const signalEntry = values.encodeEntry(
    id,
    'payload and input of signalOrBegin()',
    signal,
    entry.key,
  )
  const inFlight = replacements.get(client) ?? new Map<string, Promise<unknown>>()
  replacements.set(client, inFlight)
  /** The ended run is gone, so a failure after this is no longer `not-applied`. */
  let hasDeleted = false

  async function replace(): Promise<boolean> {
    const ended = await readEndedRun(client, id, signal.name).catch((cause: unknown) =>
      throwNotSent(id, cause),
    )
    if (ended === undefined) return false
    const { history, inherited, hasUnread } = ended
    if (entry.key !== undefined && history.stored.some(({ key }) => key === entry.key)) return false
    // The new run may return after the inherited signals, and must then restart for this one.
    const own = hasUnread ? signalEntry : entry
    const outcome = await replaceRun(client, ended, job, own)
    if (outcome !== 'deleted') return outcome === 'replaced'
    hasDeleted = true
    return addRun(client, { ...job, entry: own }, inherited)
  }

  try {
    for (let tries = 1; ; tries++) {
      if (inFlight.has(id)) await inFlight.get(id)
      const refusingStatus = await trySendSignal(client, id, signalEntry)
      if (refusingStatus === undefined) return false
      // The caller repeats the call with the alias's target.
      const isAlias = refusingStatus === 'unknown' && (await resolveAlias(client, id)) !== undefined
      if (isAlias || tries === beginTriesMax) throw notRunningError(client, id, refusingStatus)
      if (refusingStatus === 'compensating') {
        // If the run was not cancelled and has not failed, this status only blocks signals while it completes.
        if ((await readHistory(client, id)).stop !== undefined)
          throw notRunningError(client, id, refusingStatus)
        await sleep(client.options.node.runtime.timers, tries * endingMs)
        continue
      }
      if (inFlight.has(id)) continue
      const beginning = refusingStatus === 'unknown' ? addRun(client, job, []) : replace()
      const forget = (): boolean => inFlight.delete(id)
      if (refusingStatus !== 'unknown') inFlight.set(id, beginning.then(forget, forget))
      if (await beginning) return true
    }
  } catch (cause) {
    if (!hasDeleted || outcomeOf(cause) === 'unknown') throw cause
    const message = `the ended run "${id}" of ${client.subject} was deleted, but the signal was not stored; send it again: ${errorMessage(cause)}`
    throw new OutcomeUnknownError(message, { cause, details: { id } })
  }
}
