/**
 * Batches whose items share a round trip but no failure. An item that the server refuses gets its own error, and one that meets a
 * locked row leaves the batch and waits alone.
 */
import { splitOnRefusal, turnBatch } from '../../../drivers/shared/turn-batch.ts'
import { UnavailableError } from '../../../errors.ts'
import type { BatchOptions, Locked } from '../../../ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { backoffMs } from '../../../runtime/backoff.ts'
import { sleep } from '../../../runtime/sleep.ts'

/** The characters of one request, beyond which it takes no more items. */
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
  /** The same, for an item that has just met a lock in another call. */
  sendLocked(item: Item): Promise<Result>
}

const lockWaitMaxMs = 30_000
const warnAfterMs = 1_000
/** Items that wait in the server's queue for a lock, each on a connection. The others poll, together on one more. */
const serverWaitsMax = 1
const pollBackoff = { baseMs: 5, capMs: 250, jitter: 'equal' } as const

export function isolatedBatch<Item, Result extends { readonly outcome: string }>(
  { runtime, observer }: HoldfastNode,
  options: IsolatedBatchOptions<Item, Result>,
): IsolatedBatch<Item, Result> {
  const { clock, timers, random } = runtime
  const { keyOf } = options
  /** The last waiting item of each key. */
  const waiting = new Map<string, Promise<unknown>>()
  let serverWaits = 0
  const batching = {
    defer: timers.defer,
    inFlightMax: 1,
    sizeMax: options.sizeMax,
    weight: { of: options.lengthOf, max: requestLengthMax },
    ...(options.areKeysUnique && { keyOf }),
  }
  const sender = (how: BatchOptions) =>
    splitOnRefusal<Item, Result | Locked>(async (items) =>
      (await options.send(items, how)).map((one) => (one instanceof Error ? failure(one) : one)),
    )
  const [sendNow, sendWaiting] = [sender({}), sender({ waitsForLocks: true })]
  const poll = turnBatch({ ...batching, ask: sendNow })

  async function tryAgain(item: Item, round: number): Promise<Result | Locked> {
    if (round > 0) await sleep(timers, backoffMs(pollBackoff, random, 'job-locked', round))
    if (serverWaits === serverWaitsMax) return poll(item)
    serverWaits += 1
    try {
      return await ((await sendWaiting([item]))[0] as Result | Locked)
    } finally {
      serverWaits -= 1
    }
  }

  async function waitAlone(item: Item, earlier: Promise<unknown> | undefined): Promise<Result> {
    const sinceMs = clock.monotonicMs()
    await earlier
    for (let round = 0, hasWarned = false; ; round += 1) {
      // Each item of a long queue for one key is tried, but only the first few wait in the server.
      const isLate = clock.monotonicMs() - sinceMs >= lockWaitMaxMs
      const result = await (isLate ? poll(item) : tryAgain(item, round))
      if (!isLocked(result)) return result
      const { name, id } = options.describe(item)
      if (isLate) {
        throw new UnavailableError(
          `"${id}" of "${name}" has waited ${lockWaitMaxMs / 1_000} s for a lock in the database; end the transaction that has begun or changed a job with this id or debounce key`,
          { details: { id } },
        )
      }
      if (hasWarned || clock.monotonicMs() - sinceMs < warnAfterMs) continue
      hasWarned = true
      observer.event('jobRowLocked', { name, id })
    }
  }

  function sendLocked(item: Item): Promise<Result> {
    const key = keyOf(item)
    const result = waitAlone(item, waiting.get(key))
    const forget = (): void => void (waiting.get(key) === settled && waiting.delete(key))
    const settled: Promise<unknown> = result.then(forget, forget)
    waiting.set(key, settled)
    return result
  }

  const send = turnBatch<Item, Result>({
    ...batching,
    async ask(items) {
      const isBehind = waiting.size === 0 ? [] : items.map((item) => waiting.has(keyOf(item)))
      const free = items.filter((_, index) => !isBehind[index])
      const results = free.length === 0 ? [] : await sendNow(free)
      let next = 0
      return items.map((item, index) => {
        const result = isBehind[index] ? locked : (results[next++] as Result | Locked)
        return isLocked(result) ? sendLocked(item) : result
      })
    },
  })
  return { send, sendLocked }
}

export const isLocked = (result: { readonly outcome: string }): result is Locked =>
  result.outcome === 'locked'

/** Its caller may get it only after other parts of the batch have been sent. */
function failure(error: Error): Promise<never> {
  const rejected = Promise.reject(error)
  rejected.catch(() => {})
  return rejected
}
