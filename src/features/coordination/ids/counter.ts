/**
 * Distributed counters: numbers by key that change in one step on the engine, within bounds, however many processes
 * change the same one.
 */

import { LimitExceededError, outcomeOf } from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import {
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkCallOptions } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { Addition, RecordStore } from '../../../core/ports/record-store.ts'
import { orderByKey } from '../../../core/runtime/lifecycle/calls/key-order.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { recordAmount } from './counter-amounts.ts'
import { createToolPart, scopedKey } from './tool-part.ts'

const names = optionNames<CounterOptions>({ retainMs: true }, { ttlMs: 'retainMs' })

const tryAddNames = optionNames<TryAddOptions>(
  { id: true, min: true, max: true },
  { idempotencyKey: 'id' },
)

export interface CounterOptions {
  /**
   * How long the `id` of a change is remembered. 1 to 604_800_000 (7 days).
   * @defaultValue 86_400_000 (one day)
   */
  readonly retainMs?: number
}

export interface AddOptions {
  /**
   * An idempotency key of 1 to 200 characters. A repeat on the same key changes nothing and returns the first result;
   * with another amount it throws `id-reused`. Without an id, a call that ends in `outcome-unknown` is not safe to retry.
   */
  readonly id?: string
}

export interface TryAddOptions extends AddOptions {
  /** The smallest value that the change may produce, inclusive. A safe integer. */
  readonly min?: number
  /** The largest value that the change may produce, inclusive. A safe integer. */
  readonly max?: number
}

/** Atomic counters by key. Keys have 1 to 200 characters and start at 0. A process's changes of a key apply in the order of the calls. */
export interface Counter {
  /**
   * Adds `by`, which may be negative.
   * @returns the new value.
   * @throws `limit-exceeded`: the value would cross `min` or `max`, or not fit in 64 bits.
   */
  add(key: string, by: number, options?: TryAddOptions): Promise<bigint>
  /**
   * Adds `by` if the result lies between `min` and `max`.
   * @returns the new value, or `undefined` if nothing changed. The `id` is then not remembered.
   */
  tryAdd(key: string, by: number, options?: TryAddOptions): Promise<bigint | undefined>
  /** Reads the current value from the engine. */
  get(key: string): Promise<bigint>
}

const space = 'counter'
const triesMax = 5
const { MAX_SAFE_INTEGER: safeMax, MIN_SAFE_INTEGER: safeMin } = Number

/**
 * Defines atomic counters that all processes share. Each change is one step on the engine, so concurrent changes are
 * not lost and cannot cross a bound.
 *
 * @example
 * const stock = counter(node, 'stock')
 * const left = await stock.tryAdd(order.sku, -1, { min: 0, id: order.id })
 * if (left === undefined) console.log('sold out')
 */
export function counter(node: HoldfastNode, name: string, options: CounterOptions = {}): Counter {
  requireNode(node)
  requireText('name of the counter', name, 100)
  requireOptions(`options of the counter "${name}"`, options)
  const { retainMs = 86_400_000 } = options
  requireInteger(`retainMs of the counter "${name}"`, retainMs, 1, 604_800_000)
  checkOptionNames(node, `the counter "${name}"`, options, names)
  return node.part('counter', name, { retainMs }, () => createCounter(node, name, retainMs))
}

function createCounter(node: HoldfastNode, name: string, retainMs: number): Counter & Part {
  const calls = trackCalls(node, `the counter "${name}"`)
  const inKeyOrder = orderByKey()
  const inIdOrder = orderByKey()
  const subjects = {
    add: `add() of the counter "${name}"`,
    tryAdd: `tryAdd() of the counter "${name}"`,
  }

  function path(key: string): string {
    requireText(`key of the counter "${name}"`, key, 200)
    return scopedKey(name, key)
  }

  async function tryAdd(
    signal: AbortSignal,
    key: string,
    by: number,
    options: TryAddOptions = {},
  ): Promise<bigint | undefined> {
    const recordKey = path(key)
    requireInteger('by', by, safeMin, safeMax)
    requireOptions('options', options)
    const { min, max, id } = options
    if (min !== undefined) requireInteger('min', min, safeMin, safeMax)
    if (max !== undefined) requireInteger('max', max, safeMin, safeMax)
    if (id !== undefined) requireText('id', id, 200)
    const bounds = { ...(min === undefined ? {} : { min }), ...(max === undefined ? {} : { max }) }
    const once = id === undefined ? {} : { id, retainMs }
    async function prepare() {
      const records = await node.port('counters', space)
      if (id === undefined) return { records }
      const onRejected = await recordAmount(
        { records, timers: node.runtime.timers, signal },
        `the key "${key}" of the counter "${name}"`,
        { space, key: recordKey, by, id, retainMs },
      )
      return { records, onRejected }
    }
    const end = calls.begin()
    try {
      // Of two calls with one id, the earlier must record its amount first, since the later cannot be sent before it.
      const prepared = id === undefined ? prepare() : inIdOrder(scopedKey(id, key), prepare)
      prepared.catch(() => {}) // awaited in its turn
      // The store keeps additions in order, so a turn ends as soon as its addition is sent.
      const { sent, onRejected } = await inKeyOrder(key, async () => {
        const { records, onRejected } = await prepared
        return { sent: addWithRetries(records, recordKey, { by, ...bounds, ...once }), onRejected }
      })
      const number = await sent
      if (number === undefined) await onRejected?.()
      return number
    } finally {
      end()
    }
  }

  return createToolPart(
    `counter "${name}"`,
    (requireOpen, closed) => ({
      async add(key, by, options) {
        requireOpen()
        requireOptions('options', options)
        checkCallOptions(node, subjects.add, options, tryAddNames)
        const number = await tryAdd(closed, key, by, options)
        if (number !== undefined) return number
        const limit = (options?.min ?? options?.max) === undefined ? '2^63' : 'its min or max'
        throw new LimitExceededError(`the counter "${name}" would pass ${limit} at "${key}"`)
      },
      async tryAdd(key, by, options) {
        requireOpen()
        checkCallOptions(node, subjects.tryAdd, options, tryAddNames)
        return tryAdd(closed, key, by, options)
      },
      async get(key) {
        requireOpen()
        const recordKey = path(key)
        const record = await calls.run(async () =>
          (await node.port('counters', space)).get(space, recordKey),
        )
        return BigInt(record?.value ?? 0)
      },
    }),
    undefined,
    calls,
  )
}

/** An addition with an id is retried after an unknown outcome. */
async function addWithRetries(
  records: RecordStore,
  key: string,
  addition: Addition,
): Promise<bigint | undefined> {
  for (let tries = 1; ; tries += 1) {
    try {
      return await records.add(space, key, addition)
    } catch (error) {
      if (addition.id === undefined || outcomeOf(error) !== 'unknown') {
        throw tries > 1 ? withUnknownOutcome(error) : error
      }
      if (tries >= triesMax) throw error
    }
  }
}
