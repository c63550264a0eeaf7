/**
 * A durable key-value store with TTLs, on the records port. Calls are ordered for each key, and the driver batches those of
 * different keys. `update` and `take` are a read and a compare-and-set, and every other call on a key is one request.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireHandler,
  requireInteger,
  requireLength,
  requireList,
  requireNode,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import type { VersionedEntry } from '../../../core/ports/data/entry-store.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import { createKeyQueues } from '../../../core/primitives/calls/key-queues.ts'
import { createLifecycle, type Lifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { AsStored, OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import type { SchemaOption } from '../../../core/values/schema.ts'
import { requireVersioned } from '../../../core/values/versioned.ts'
import { conflict, retryConflicts } from './conflicts.ts'
import { createEntries } from './entries.ts'
import { createEntryFormat, toStoredKey } from './format.ts'
import { clearEntries, listEntries, withSignal } from './ranges.ts'
import type { Store, StoreListOptions, StoreOptions, StoreWriteOptions } from './types.ts'
import { sharedLengthMax, Updates } from './updates.ts'

const keyLengthMax = 16_384
/** A hundred years. An entry without a TTL gets this one, so that the engine's index of expiries finds all live entries. */
const ttlMsMax = 3_155_760_000_000

const storeNames = optionNames<StoreOptions<unknown>>({
  ttlMs: true,
  schema: true,
  version: true,
  upgrade: true,
  writeVersion: true,
  downgrade: true,
  codec: true,
})
const writeNames = optionNames<StoreWriteOptions>(
  { ttlMs: true },
  { EX: 'ttlMs', PX: 'ttlMs', freshMs: 'ttlMs' },
)
const listNames = optionNames<StoreListOptions>({
  prefix: true,
  after: true,
  limit: true,
  signal: true,
})

/**
 * Defines a durable key-value store whose entries can expire. Unlike a cache, it never evicts an entry.
 *
 * @param name 1 to 80 characters.
 * @example
 * const codes = store<string>(node, 'login-codes', { ttlMs: 600_000 })
 * await codes.set('ann', '123456')
 * const code = await codes.take('ann')
 */
export function store<Value, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: Omit<StoreOptions<NoInfer<Value>>, 'schema'> & {
    readonly schema: SchemaOption<Value, Input>
  },
): Store<Value, Input>
export function store<Value>(
  node: HoldfastNode,
  name: string,
  options?: StoreOptions<NoInfer<AsStored<Value>>> & {
    readonly schema?: never
    readonly codec?: undefined
  },
  ...none: OnlyIfStoringChanges<Value>
): Store<AsStored<Value>, Value>
export function store<Value>(
  node: HoldfastNode,
  name: string,
  options?: StoreOptions<Value>,
): Store<Value>
export function store(
  node: HoldfastNode,
  name: string,
  options: StoreOptions<unknown> = {},
): Store<unknown> {
  requireNode(node)
  requireText('name of the store', name, 80)
  if (name.includes('\0')) {
    throw new InvalidArgumentError(
      'name of the store has a NUL character; expected text without one',
    )
  }
  const subject = `the store "${name}"`
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, storeNames)
  requireVersioned(subject, options)
  if (options.ttlMs !== undefined) requireInteger('ttlMs', options.ttlMs, 1, ttlMsMax)
  return node.part('key-value-store', name, options, () => createStorePart(node, name, options))
}

function createStorePart(
  node: HoldfastNode,
  name: string,
  settings: StoreOptions<unknown>,
): Store<unknown> & Part {
  const { runtime } = node
  const subject = `the store "${name}"`
  const keySubject = `key of ${subject}`
  const callSubject = `a call of ${subject}`
  const defaultTtlMs = settings.ttlMs ?? ttlMsMax
  const queues = createKeyQueues(runtime.clock)
  const clears = createKeyQueues(runtime.clock)
  const lifecycle: Lifecycle = createLifecycle(subject, {
    drain: (drainMs) =>
      settledWithin(
        runtime.timers,
        drainMs,
        Promise.all([queues.settled(''), clears.settled(''), entries.stop()]),
      ),
  })
  const entries = createEntries(node, name, lifecycle)
  const format = createEntryFormat(`a value of ${subject}`, settings)
  const context = { subject, entries, format, queues }
  const updates = new Updates({ ...context, runtime, defaultTtlMs })
  const decode = (entry: VersionedEntry | undefined): unknown => entry && format.decode(entry.value)
  const read = (key: string) => queues.run(key, 'get', () => entries.get(key, false))
  const expire = (key: string, expected: string, expiresInMs: number): Promise<boolean> =>
    entries.put({ key, expected, value: undefined, expiresInMs })

  function resolveKey(userKey: string): string {
    requireLength(keySubject, userKey, keyLengthMax)
    lifecycle.stopping.throwIfAborted()
    return toStoredKey(userKey)
  }

  function ttlOf(options: StoreWriteOptions | undefined): number | undefined {
    requireOptions('options of the write', options)
    checkOptionNames(node, callSubject, options, writeNames)
    if (options?.ttlMs !== undefined) requireInteger('ttlMs', options.ttlMs, 1, ttlMsMax)
    return options?.ttlMs
  }

  function signalOf(options: Waiting | undefined): AbortSignal | undefined {
    requireOptions('options of the read', options)
    checkSignalOption(node, callSubject, options)
    return options?.signal
  }

  function prefixOf(options: StoreListOptions): string {
    requireOptions(`options of ${callSubject}`, options)
    const { prefix = '' } = options
    requireLength('prefix', prefix, keyLengthMax)
    lifecycle.stopping.throwIfAborted()
    return prefix
  }

  function write(expected: string, userKey: string, input: unknown, options?: StoreWriteOptions) {
    const key = resolveKey(userKey)
    const expiresInMs = ttlOf(options) ?? defaultTtlMs
    const encoded = format.encode(userKey, key, input)
    const put = (value: string) => entries.put({ key, expected, value, expiresInMs })
    if (typeof encoded !== 'string') {
      encoded.catch(() => {}) // the caller gets it in its turn
      return queues.run(key, undefined, () => encoded.then(put))
    }
    const canShare = expected !== 'absent' && encoded.length <= sharedLengthMax
    return queues.run(key, canShare ? expected : undefined, () => put(encoded))
  }

  async function take(key: string): Promise<unknown> {
    const entry = await entries.get(key, true)
    if (entry === undefined) return undefined
    const old = await decode(entry)
    return (await expire(key, entry.version, 0)) ? old : conflict
  }

  return {
    ...lifecycle.running,
    start: async () => void (await entries.open()),
    async get(userKey, options) {
      const key = resolveKey(userKey)
      return decode(await withSignal(signalOf(options), () => read(key)))
    },
    async getAll(userKeys, options) {
      if (!Array.isArray(userKeys) || userKeys.length > 0) requireList('keys', userKeys, 10_000)
      const keys = Array.from(userKeys, resolveKey)
      return withSignal(signalOf(options), () =>
        Promise.all(keys.map((key) => read(key).then(decode))),
      )
    },
    set: async (key, value, options) => void (await write('any', key, value, options)),
    add: async (key, value, options) => await write('absent', key, value, options),
    replace: async (key, value, options) => await write('present', key, value, options),
    async update(userKey: string, change: (old: unknown) => unknown, options?: StoreWriteOptions) {
      const key = resolveKey(userKey)
      requireHandler('function of update', change)
      return await updates.run(key, { userKey, change, ttlMs: ttlOf(options) })
    },
    async take(userKey) {
      const key = resolveKey(userKey)
      return await queues.run(key, undefined, () =>
        retryConflicts(runtime, subject, () => take(key)),
      )
    },
    async touch(userKey, options) {
      const key = resolveKey(userKey)
      const ttlMs = (ttlOf(options) ?? settings.ttlMs) as number
      requireInteger('ttlMs', ttlMs, 1, ttlMsMax)
      return await queues.run(key, 'touch', () => expire(key, 'present', ttlMs))
    },
    async delete(userKey) {
      const key = resolveKey(userKey)
      return await queues.run(key, undefined, () => expire(key, 'present', 0))
    },
    async *list(options = {}) {
      prefixOf(options)
      checkOptionNames(node, `list() of ${subject}`, options, listNames)
      if (options.after !== undefined) requireLength('after', options.after, keyLengthMax)
      if (options.limit !== undefined) requireInteger('limit', options.limit, 1, 1_000)
      yield* listEntries(context, options)
    },
    async clear(options = {}) {
      const prefix = prefixOf(options)
      // A warning is not enough here, because a misspelled or undefined prefix would delete everything.
      if (Object.keys(options).some((option) => option !== 'prefix')) {
        throw new InvalidArgumentError(`clear() of ${subject} has only the option "prefix"`)
      }
      if ('prefix' in options)
        requireLength(`prefix of clear() of ${subject}`, options.prefix as string, keyLengthMax)
      await clears.run(prefix, 'clear', () => clearEntries(context, prefix))
    },
  }
}
