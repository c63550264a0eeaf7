/**
 * Batches whose items share a round trip but fail independently. An item that the server refuses gets its own error. An item
 * whose row is locked, as by a user's open transaction, leaves the batch and is retried separately.
 *
 * Items with one key must keep their order. So while a key has locked items, it has a queue in `waiting`, and its later items join
 * that queue instead of the batch. One `drain` runs for each queue, and deletes it when it is empty.
 */

import { UnavailableError } from '../../../../core/errors/errors.ts'
import type { BatchOptions, Locked } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import {
  createBatcher,
  type SendBatch,
  splitOnRefusal,
} from '../../../../core/primitives/calls/batcher.ts'
import { backoffMs } from '../../../../core/runtime/backoff.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'

/** A request takes no more items once it has this many characters. */
export const requestLengthMax = 2_000_000

export const locked: Locked = { outcome: 'locked' }

export interface IsolatedBatchOptions<Item, Result> {
  readonly sizeMax: number
  /** Items with the same key take effect in the order of the calls. */
  keyOf(item: Item): string
  /** Items with the same key cannot be in one batch. */
  readonly areKeysUnique: boolean
  lengthOf(item: Item): number
  /** For the warning and the error. */
  describe(item: Item): { readonly name: string; readonly id: string }
  send(items: readonly Item[], options: BatchOptions): Promise<readonly (Result | Locked | Error)[]>
}

export interface IsolatedBatch<Item, Result> {
  /** @throws {UnavailableError} also if its row has stayed locked for `lockWaitMaxMs`. */
  send(item: Item): Promise<Result>
  /** Like `send`, for an item whose row another call has just found locked. */
  sendLocked(item: Item): Promise<Result>
}

interface Waiter<Item, Result> {
  readonly item: Item
  readonly sinceMs: number
  resolve(result: Result | Promise<Result>): void
}

const lockWaitMaxMs = 30_000
const warnAfterMs = 1_000
const pollBackoff = { baseMs: 5, capMs: 250, jitter: 'equal' } as const

export function createIsolatedBatch<Item, Result extends { readonly outcome: string }>(
  node: HoldfastNode,
  options: IsolatedBatchOptions<Item, Result>,
): IsolatedBatch<Item, Result> {
  const { clock, timers, random } = node.runtime
  const { keyOf } = options
  const waiting = new Map<string, Waiter<Item, Result>[]>()
  const sendNow = createSender(options, {})
  const retry = createLockRetrier(node, options)

  /** Retries the items of one key, in order and in batches, until none is left. */
  async function drain(key: string, queue: Waiter<Item, Result>[]): Promise<void> {
    let misses = 0
    let hasWarned = false
    while (queue.length > 0) {
      if (misses > 0) await sleep(timers, backoffMs(pollBackoff, random, 'job-locked', misses))
      // The results are for the head of the queue. More items may join its tail meanwhile.
      const results = await retry(queue.map(({ item }) => item))
      const stillLocked: Waiter<Item, Result>[] = []
      for (const [index, waiter] of queue.splice(0, results.length).entries()) {
        const result = results[index] as Result | Locked
        if (isLocked(result)) stillLocked.push(waiter)
        else waiter.resolve(result)
      }
      queue.unshift(...stillLocked)
      const [oldest] = stillLocked
      misses = oldest === undefined ? 0 : misses + 1
      if (oldest === undefined) continue

      const nowMs = clock.monotonicMs()
      if (!hasWarned && nowMs - oldest.sinceMs >= warnAfterMs) {
        hasWarned = true
        node.observer.event('jobRowLocked', options.describe(oldest.item))
      }
      while (queue[0] !== undefined && nowMs - queue[0].sinceMs >= lockWaitMaxMs) {
        const timedOut = queue.shift() as Waiter<Item, Result>
        timedOut.resolve(toRejection(lockTimeoutError(options.describe(timedOut.item))))
      }
    }
    waiting.delete(key)
  }

  function sendLocked(item: Item): Promise<Result> {
    return new Promise((resolve) => {
      const key = keyOf(item)
      const queue = waiting.get(key) ?? []
      queue.push({ item, sinceMs: clock.monotonicMs(), resolve })
      if (waiting.has(key)) return
      waiting.set(key, queue)
      // Deferred, so that the other items of this batch join the queue first.
      timers.defer(() => void drain(key, queue))
    })
  }

  const send = createBatcher<Item, Result>({
    defer: timers.defer,
    inFlightMax: 1,
    sizeMax: options.sizeMax,
    weight: { of: options.lengthOf, max: requestLengthMax },
    ...(options.areKeysUnique && { keyOf }),
    async send(items) {
      // An item whose key has a queue joins it now. The others are sent, and join a queue only if they are found locked.
      const isBlocked = waiting.size === 0 ? [] : items.map((item) => waiting.has(keyOf(item)))
      const queued = items.map((item, index) =>
        isBlocked[index] ? markHandled(sendLocked(item)) : undefined,
      )
      const unblocked = items.filter((_, index) => !isBlocked[index])
      const results = unblocked.length === 0 ? [] : await sendNow(unblocked)
      let next = 0
      return items.map((item, index) => {
        const result = queued[index] ?? (results[next++] as Result | Locked)
        return result instanceof Promise || !isLocked(result) ? result : sendLocked(item)
      })
    },
  })
  return { send, sendLocked }
}

function createSender<Item, Result>(
  { send }: IsolatedBatchOptions<Item, Result>,
  batchOptions: BatchOptions,
): SendBatch<Item, Result | Locked> {
  return splitOnRefusal<Item, Result | Locked>(async (items) =>
    (await send(items, batchOptions)).map((result) =>
      result instanceof Error ? toRejection(result) : result,
    ),
  )
}

/**
 * Returns a function that resends the first items of one key. One key at a time blocks in the server's lock queue, where a
 * busy row cannot starve it. The other keys poll together on one more connection.
 */
function createLockRetrier<Item, Result>(
  { runtime }: HoldfastNode,
  options: IsolatedBatchOptions<Item, Result>,
): SendBatch<Item, Result | Locked> {
  const sendNow = createSender(options, {})
  const sendWaiting = createSender(options, { waitsForLocks: true })
  // One key may fill only half of a batch, because an almost full poll can still take another key.
  const weightOf = (item: Item): number =>
    Math.max(2 / options.sizeMax, (2 * options.lengthOf(item)) / requestLengthMax)
  const poll = createBatcher({
    defer: runtime.timers.defer,
    inFlightMax: 1,
    sizeMax: options.sizeMax,
    weight: {
      of: (items: readonly Item[]) => items.reduce((sum, item) => sum + weightOf(item), 0),
      max: 0.99,
    },
    async send(groups) {
      const results = [...(await sendNow(groups.flat() as Item[]))]
      return groups.map(({ length }) => results.splice(0, length))
    },
  })
  let isWaitingInServer = false
  return async (queue) => {
    // Takes as many items as fit into one request, and at least one.
    let remaining = 0.99
    const items = queue
      .slice(0, options.areKeysUnique ? 1 : options.sizeMax)
      .filter((item, index) => {
        remaining -= weightOf(item)
        return index === 0 || remaining > 0
      })
    if (isWaitingInServer) return poll(items)
    isWaitingInServer = true
    const results = await sendWaiting(items)
    isWaitingInServer = false
    return results
  }
}

function lockTimeoutError({ name, id }: { name: string; id: string }): UnavailableError {
  return new UnavailableError(
    `"${id}" of "${name}" has waited ${lockWaitMaxMs / 1_000} s for a lock in the database; end the transaction that has begun or changed a job with this id or key`,
    { details: { id } },
  )
}

export const isLocked = (result: { readonly outcome: string }): result is Locked =>
  result.outcome === 'locked'

/** Prevents an unhandled rejection, because the caller may receive the promise only after the rest of the batch has been sent. */
function markHandled<Value>(promise: Promise<Value>): Promise<Value> {
  promise.catch(() => {})
  return promise
}

const toRejection = (error: Error): Promise<never> => markHandled(Promise.reject(error))
