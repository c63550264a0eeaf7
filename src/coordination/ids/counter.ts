/**
 * Distributed counters: numbers by key that change in one step on the engine, within bounds, however many processes
 * change the same one.
 */

import { withUnknownOutcome } from '../../errors/inner-outcome.ts'
import { LimitExceededError, outcomeOf } from '../../errors.ts'
import { requireInteger, requireNode, requireOptions, requireText } from '../../ports/arguments.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { checkCallOptions } from '../../ports/options/signal-option.ts'
import type { Addition, RecordStore } from '../../ports/record-store.ts'
import { keyBelow, tool } from './tool.ts'

const names = optionNames<CounterOptions>({ retainMs: true }, { ttlMs: 'retainMs' })

const addNames = optionNames<AddOptions>({ id: true }, { idempotencyKey: 'id' })

const tryAddNames = optionNames<TryAddOptions>(
  { id: true, min: true, max: true },
  { idempotencyKey: 'id' },
)

export interface CounterOptions {
  /** How long is an `id` remembered? 1 to 604_800_000 (7 days). Default 86_400_000 (one day). */
  readonly retainMs?: number
}

export interface AddOptions {
  /**
   * Takes effect once for this key: a repeat changes nothing and gets the first answer. 1 to 200 characters. Without
   * it an `outcome-unknown` cannot be repeated.
   */
  readonly id?: string
}

export interface TryAddOptions extends AddOptions {
  /** The new number must lie between these, both included. */
  readonly min?: number
  readonly max?: number
}

/**
 * Promised: exact, as long as the engine remembers what it has written (`forgets` in its capabilities). A key never
 * changed is at 0. Keys are 1 to 200 characters.
 */
export interface Counter {
  /** @returns the new number. @throws `limit-exceeded`: it would pass 2^63. */
  add(key: string, by: number, options?: AddOptions): Promise<bigint>
  /** `undefined`: it would leave the range, so nothing changed, and no `id` is remembered. */
  tryAdd(key: string, by: number, options?: TryAddOptions): Promise<bigint | undefined>
  get(key: string): Promise<bigint>
}

const space = 'counter'
const triesMax = 5
const { MAX_SAFE_INTEGER: most, MIN_SAFE_INTEGER: least } = Number

/** Defines counters; the key says which one. Opens nothing. */
export function counter(node: HoldfastNode, name: string, options: CounterOptions = {}): Counter {
  requireNode(node)
  requireText('name of the counter', name, 100)
  requireOptions(`options of the counter "${name}"`, options)
  const { retainMs = 86_400_000 } = options
  requireInteger(`retainMs of the counter "${name}"`, retainMs, 1, 604_800_000)
  checkOptionNames(node, `the counter "${name}"`, options, names)
  return node.part('counter', name, { retainMs }, () => counterPart(node, name, retainMs))
}

function counterPart(node: HoldfastNode, name: string, retainMs: number): Counter & Part {
  const subjects = {
    add: `add() of the counter "${name}"`,
    tryAdd: `tryAdd() of the counter "${name}"`,
  }

  function path(key: string): string {
    requireText(`key of the counter "${name}"`, key, 200)
    return keyBelow(name, key)
  }

  async function tryAdd(
    key: string,
    by: number,
    options: TryAddOptions = {},
  ): Promise<bigint | undefined> {
    const place = path(key)
    requireInteger('by', by, least, most)
    requireOptions('options', options)
    const { min, max, id } = options
    if (min !== undefined) requireInteger('min', min, least, most)
    if (max !== undefined) requireInteger('max', max, least, most)
    if (id !== undefined) requireText('id', id, 200)
    const bounds = { ...(min === undefined ? {} : { min }), ...(max === undefined ? {} : { max }) }
    const once = id === undefined ? {} : { id, retainMs }
    return addTo(await node.port('records'), place, { by, ...bounds, ...once })
  }

  return tool(`counter "${name}"`, (requireOpen) => ({
    async add(key, by, options) {
      requireOpen()
      requireOptions('options', options)
      checkCallOptions(node, subjects.add, options, addNames)
      const { id } = options ?? {}
      const number = await tryAdd(key, by, id === undefined ? {} : { id })
      if (number !== undefined) return number
      throw new LimitExceededError(`the counter "${name}" would pass 2^63 at "${key}"`)
    },
    async tryAdd(key, by, options) {
      requireOpen()
      checkCallOptions(node, subjects.tryAdd, options, tryAddNames)
      return tryAdd(key, by, options)
    },
    async get(key) {
      requireOpen()
      const place = path(key)
      const found = await (await node.port('records')).get(space, place)
      return BigInt(found?.value ?? 0)
    },
  }))
}

/** With an id a lost answer is asked for again. */
async function addTo(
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
