/**
 * Makes a committed job that is still in the outbox visible to calls by id. A call that misses waits for the relay, and is then
 * repeated. It is repeated even if the outbox has no row, because the relay may have moved the job between the two reads.
 * A command also waits for the committed jobs that could join its job, or bring it back.
 *
 * The caller never delivers the row itself. The relay could add the job again after it was cancelled and deleted.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { JobMove, JobWrite, WriteResult } from '../../../../core/ports/jobs/job-exchange.ts'
import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { createBatcher } from '../../../../core/primitives/calls/batcher.ts'
import { exponentialMs } from '../../../../core/runtime/backoff.ts'
import { abortedWaitError } from '../../../../core/runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { NameClient } from '../store/store-client.ts'
import { parseMeta } from '../values.ts'
import { isAliasId } from './aliases.ts'
import { findOutboxDatabase, hasFoundLeftovers } from './leftovers.ts'
import {
  findPendingRows,
  listPendingRows,
  outboxName,
  outboxPath,
  toPrefix,
} from './pending-rows.ts'

/** Longer than the lease of a relay, so that a call outlasts a takeover. */
const deliveryTimeoutMs = 15_000
/** More than a relay sends within the timeout. */
const backlogMax = 200_000
const noRelayAdvice =
  'start a process that defines a job and has this database, or see its warnings'
const pollBackoff = { baseMs: 2, capMs: 500 }
/** What a process remembers of its debounced jobs. After `forMs`, a `begin` no longer depends on the outbox's database. */
const debounced = { forMs: 60_000, keysMax: 10_000, idsMax: 16 } as const

export interface DeliveryContext {
  readonly node: HoldfastNode
  readonly name: string
  open(): Promise<JobStore>
  readonly signal: AbortSignal
}

interface Delivery {
  /** Why the job may still be in the outbox. It matters only if the repeated call misses too. */
  readonly error?: unknown
}

/** Whether a call has failed because the job is a dead letter, or still waits for the relay. */
export const isInOutbox = (error: unknown, as: 'waiting' | 'dead'): boolean =>
  error instanceof UnavailableError && error.details?.outboxStatus === as

/** Never rejects. @returns `undefined` if the node's jobs do not go through an outbox. */
async function waitForDelivery(
  context: DeliveryContext,
  id: string,
  access: 'read' | 'write',
): Promise<Delivery | undefined> {
  const { node, name, signal } = context
  try {
    const database = await findOutboxDatabase(node, await context.open())
    return database && (await pollOutbox(context, database, id, access))
  } catch (cause) {
    if (signal.aborted) return { error: signal.reason }
    const message = `"${id}" of "${name}" may be in the outbox "${outboxName}", which could not be read: ${errorMessage(cause)}`
    return { error: new UnavailableError(message, { cause, details: { id } }) }
  }
}

async function pollOutbox(
  { node, name, signal }: DeliveryContext,
  database: DatabaseStore,
  id: string,
  access: 'read' | 'write',
): Promise<Delivery> {
  const { clock, timers } = node.runtime
  const deadlineMs = clock.monotonicMs() + deliveryTimeoutMs
  const fail = (outboxStatus: 'waiting' | 'dead', state: string): Delivery => ({
    error: new UnavailableError(`"${id}" of "${name}" ${state}`, { details: { id, outboxStatus } }),
  })
  let rows = await findPendingRows(node, database, name, id, deadlineMs)
  if (rows === undefined) throw new Error(`no answer within ${deliveryTimeoutMs / 1_000} s`)
  // A transaction may look up the job that it has begun, and the relay cannot run before its commit.
  if (access === 'read' && rows.some(({ isDirty }) => isDirty)) return {}
  // Later rows do not extend the wait.
  const lastSeq = rows.reduce((last, { seq }) => Math.max(last, seq), 0)
  for (let polls = 1; rows.some((row) => row.seq <= lastSeq && row.reason === undefined); polls++) {
    if (clock.monotonicMs() >= deadlineMs) {
      return fail(
        'waiting',
        `is still in the outbox "${outboxName}" after ${deliveryTimeoutMs / 1_000} s; ${noRelayAdvice}`,
      )
    }
    await sleep(timers, exponentialMs(pollBackoff, polls), { signal })
    rows = (await findPendingRows(node, database, name, id, deadlineMs)) ?? rows
  }
  const dead = rows.find((row) => row.reason !== undefined)
  if (dead?.reason === undefined) return {}
  const reason = node.encryption.decrypt(dead.reason, ['reason', outboxPath(node)])
  return fail(
    'dead',
    `is the dead letter "${dead.id}" of the outbox "${outboxName}"; retry or discard that: ${reason}`,
  )
}

/**
 * Call it after `get` has missed.
 * @throws {UnavailableError} the job is, or may be, still in the outbox.
 */
export async function getAfterDelivery(
  context: DeliveryContext,
  id: string,
  get: NameClient['get'],
  access: 'read' | 'write' = 'read',
): Promise<StoredJob | undefined> {
  const delivery = await waitForDelivery(context, id, access)
  const job = delivery && (await get(id))
  if (job === undefined && delivery?.error !== undefined) throw delivery.error
  return job
}

export interface DebounceOrder {
  /** Records a debounced job that this process has written to the outbox. */
  remember(key: string, id: string): void
  /** @throws {UnavailableError} a recent job with this key is, or may be, still in the outbox. */
  waitForRelay(key: string): Promise<void> | undefined
}

/** Keeps a debounced `begin` behind this process's `beginIn` with the same key, whose older input would otherwise replace it. */
export function createDebounceOrder(context: DeliveryContext): DebounceOrder {
  const { clock } = context.node.runtime
  const sent = new Map<
    string,
    { ids: string[]; atMs: number; waiting?: Promise<void> | undefined }
  >()

  async function waitForAll(ids: readonly string[]): Promise<void> {
    const deliveries = await Promise.all(ids.map((id) => waitForDelivery(context, id, 'read')))
    for (const { error } of deliveries.flatMap((delivery) => delivery ?? []))
      if (error !== undefined && !isInOutbox(error, 'dead')) throw error
  }

  return {
    remember(key, id) {
      // The latest transactions may roll back, or commit in another order.
      const ids = [...(sent.get(key)?.ids ?? []), id].slice(-debounced.idsMax)
      sent.delete(key)
      if (sent.size >= debounced.keysMax) sent.delete(sent.keys().next().value as string)
      sent.set(key, { ids, atMs: clock.monotonicMs() })
    },
    waitForRelay(key) {
      const last = sent.get(key)
      if (last === undefined || clock.monotonicMs() - last.atMs > debounced.forMs) return undefined
      // Concurrent calls share one wait, which keeps them in order.
      last.waiting ??= waitForAll(last.ids).finally(() => {
        last.waiting = undefined
      })
      return last.waiting
    },
  }
}

export interface CommittedJobs {
  has(id: string): boolean
  /** @throws {UnavailableError} some are, or may be, still in the outbox. */
  waitForRelay(signal?: AbortSignal): Promise<void>
}

/** Finds the jobs of this name that have committed, and wait for the relay. @returns `undefined` if there are none. */
export async function findCommitted(
  { node, name, signal, open }: DeliveryContext,
  onlyKeyed = false,
): Promise<CommittedJobs | undefined> {
  const { clock, timers } = node.runtime
  const database = await findOutboxDatabase(node, await open())
  if (database === undefined) return undefined
  const deadlineMs = clock.monotonicMs() + deliveryTimeoutMs
  const list = (limit: number) =>
    listPendingRows(node, database, name, { onlyKeyed, limit }).catch((cause: unknown) => {
      const message = `jobs of "${name}" may be in the outbox "${outboxName}", which could not be read: ${errorMessage(cause)}`
      throw new UnavailableError(message, { cause })
    })
  const rows = await list(backlogMax)
  const lastSeq = rows.at(-1)?.seq
  if (lastSeq === undefined) return undefined
  const prefixes = new Set(rows.map(({ prefix }) => prefix))
  return {
    has: (id) => prefixes.has(toPrefix(node, name, id)),
    async waitForRelay(caller) {
      for (let polls = 1; rows.length < backlogMax && clock.monotonicMs() < deadlineMs; polls++) {
        await sleep(timers, exponentialMs(pollBackoff, polls), { signal })
        if (caller?.aborted) throw abortedWaitError(caller)
        if ((await list(1)).every(({ seq }) => seq > lastSeq)) return
      }
      throw new UnavailableError(
        `earlier jobs of "${name}" are still in the outbox "${outboxName}"; ${noRelayAdvice}`,
        { details: { outboxStatus: 'waiting' } },
      )
    },
  }
}

/** The moves whose effect depends on whether a duplicate of the job arrives before or after them. */
const orderedMoves = new Set<JobMove['to'] | undefined>([
  'end',
  'reschedule',
  'promote',
  'retry',
  'delete',
])

/** Returns a function that waits until no job in the outbox could join the job of this write, or add it again after the write. */
function createDuplicateWait(
  context: DeliveryContext,
  get: NameClient['get'],
): (change: JobWrite) => Promise<void> {
  const { node, name } = context
  // A stored job does not show its key, so this waits for all keys of the name.
  const waitForKeyed = createBatcher<string, string>({
    defer: node.runtime.timers.defer,
    inFlightMax: 4,
    sizeMax: 10_000,
    async send(ids) {
      await (await findCommitted(context, true))?.waitForRelay()
      return ids
    },
  })
  const read = (id: string) =>
    get(id).catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      const message = `"${id}" of "${name}" could not be read, so it was not changed: ${errorMessage(cause)}`
      throw new UnavailableError(message, { cause, details: { id } })
    })

  return async ({ id, move }) => {
    if ((await findOutboxDatabase(node, await context.open())) === undefined) return
    if (move?.to === 'delete') {
      const { error } = (await waitForDelivery(context, id, 'write')) ?? {}
      if (error !== undefined && !isInOutbox(error, 'dead')) throw error
      return
    }
    const job = (await read(id)) ?? (await getAfterDelivery(context, id, read, 'write'))
    if (job === undefined) return
    const { hasKey, isDebounced } = parseMeta(job.meta)
    if (hasKey || isDebounced || isAliasId(id)) await waitForKeyed(id)
  }
}

/** Wraps `write`. Later writes to a job queue behind one that waits for the relay, so that signals keep their order. */
export function withDeliveryWait(
  context: DeliveryContext,
  { write, get }: NameClient,
  storeIfOpen: () => JobStore | undefined,
): NameClient['write'] {
  const { node } = context
  const waits = new Map<string, Promise<unknown>>()
  const waitForDuplicates = createDuplicateWait(context, get)

  function mayHaveOutbox(): boolean {
    if (!node.hasEngine('database')) return false
    const store = storeIfOpen()
    if (store === undefined || store.wasMoved || hasFoundLeftovers(node)) return true
    return !node.sharesDriver?.('jobs', 'database')
  }

  return async (change: JobWrite): Promise<WriteResult> => {
    const { id } = change
    // A command that ends, moves or deletes a job waits before it writes. Any other write waits only after it has missed its job.
    if (orderedMoves.has(change.move?.to) && mayHaveOutbox()) {
      const waiting = Promise.allSettled([waitForDuplicates(change), waits.get(id)])
      waits.set(id, waiting)
      const [result] = await waiting
      if (waits.get(id) === waiting) waits.delete(id)
      if (result.status === 'rejected') throw result.reason
      return write(change)
    }
    if (waits.has(id)) await waits.get(id)
    const first = await write(change)
    if (first.outcome !== 'absent') return first
    const waiting = Promise.all([waitForDelivery(context, id, 'write'), waits.get(id)])
    waits.set(id, waiting)
    const [delivery] = await waiting
    if (waits.get(id) === waiting) waits.delete(id)
    if (delivery === undefined) return first
    const second = await write(change)
    if (second.outcome === 'absent' && delivery.error !== undefined) throw delivery.error
    return second
  }
}
