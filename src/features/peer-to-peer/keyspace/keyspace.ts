/**
 * A keyspace is a replicated key-value store on the nodes themselves. Every replica accepts writes, and each call chooses
 * between consistency and availability.
 *
 * A key is linearizable if all its writes and the read are `linearizable`. A call that is `causal` or stronger sees everything
 * that its process has read or written, along with its causes. Replicas converge, and a deleted value does not return. A
 * weaker write can be lost with the one disk that holds it, unless `quorum.write` requires more.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireLength,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../../core/ports/node.ts'
import type { CallResult, Consistency } from '../../../core/protocols/keyspace/types.ts'
import { isVector, type Vector } from '../../../core/protocols/keyspace/vector.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import type { AsStored, DefaultEncoding, OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import {
  requireVersioned,
  type StoredValue,
  type VersionedOptions,
  versionedValues,
  type WriteVersionOptions,
} from '../../../core/values/versioned.ts'
import { type ReplicaPlacement, validatePlacement } from './placement.ts'
import { createReplicatedStore, type ReplicatedStore } from './replicated-store.ts'

export type { Consistency }

export interface KeyspaceOptions<Value, Input = unknown>
  extends VersionedOptions<Value, Input>,
    WriteVersionOptions<NoInfer<Value>>,
    ReplicaPlacement {
  /** The directory in which each member keeps its file. It must survive restarts. */
  readonly folder: string
  /** The default consistency level of calls. */
  readonly consistency: Consistency
  /**
   * The minimum number of replicas for a read and a write, each 1 to `copies`. It never lowers what the consistency
   * level needs.
   */
  readonly quorum?: { readonly read: number; readonly write: number }
  /** Resolves concurrent writes. Without it the last write wins, by the members' clocks. */
  readonly merge?: (one: Value, other: Value) => Value
  /**
   * The time limit of a call, 100 to 600_000.
   * @defaultValue 5_000
   */
  readonly timeoutMs?: number
  /**
   * The capacity of one member in characters of keys and values, plus 200 for each key. All of it is in memory. 1_000
   * to 2 ** 31.
   * @defaultValue 268_435_456, or a fifth of the heap limit in bytes if that is less
   */
  readonly sizeMax?: number
}

export interface KeyspaceCallOptions extends Waiting {
  /**
   * The consistency level of this call.
   * @defaultValue that of the keyspace
   */
  readonly consistency?: Consistency
  /** A result of `position()` from any process. The call sees everything that this process had seen. */
  readonly atLeast?: string | undefined
}

/** A key has 1 to 512 characters, and a value at most 262_144 when encoded. */
export interface Keyspace<Value, Input = Value> extends Running {
  /** Returns the value, or `undefined` if the key has none. */
  get(key: string, options?: KeyspaceCallOptions): Promise<Value | undefined>
  /**
   * Replaces all versions that the responding replica has.
   * @throws `outcome-unknown` if the write may still take effect.
   */
  set(key: string, value: Input, options?: KeyspaceCallOptions): Promise<void>
  /** Replaces only the versions that `change` has seen, and leaves concurrent ones to `merge`. It cannot be `linearizable`. */
  update(
    key: string,
    change: (value: Value | undefined) => Input,
    options?: KeyspaceCallOptions,
  ): Promise<void>
  /** Removes the key. */
  delete(key: string, options?: KeyspaceCallOptions): Promise<void>
  /** Returns a token, small enough for a cookie, that covers everything this process has read and written. */
  position(): string
}

const weaker = ['causal', 'session', 'eventual']
const consistencies = ['linearizable', ...weaker]

const keyspaceNames = optionNames<KeyspaceOptions<unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    writeVersion: true,
    downgrade: true,
    codec: true,
    members: true,
    copies: true,
    folder: true,
    consistency: true,
    quorum: true,
    merge: true,
    timeoutMs: true,
    sizeMax: true,
  },
  { replicas: 'copies', replicationFactor: 'copies' },
)

const quorumNames = optionNames<NonNullable<KeyspaceOptions<unknown>['quorum']>>(
  { read: true, write: true },
  { r: 'read', w: 'write' },
)

const callNames = optionNames<KeyspaceCallOptions>(
  { consistency: true, atLeast: true, signal: true },
  { position: 'atLeast' },
)

/**
 * Defines a replicated key-value store with tunable consistency, kept on the disks of your own processes.
 *
 * Every member accepts writes, and the replicas converge. A member serves after `node.start()`, which waits until
 * a member with an empty folder has copied the data of those that run.
 *
 * @param name 1 to 60 characters.
 * @example
 * const carts = keyspace<string[]>(node, 'carts', { members: ['shop-1', 'shop-2', 'shop-3'], copies: 3, folder: 'data', consistency: 'causal' })
 * await carts.set('ann', ['soap'])
 */
export function keyspace<Value>(
  node: HoldfastNode,
  name: string,
  options: KeyspaceOptions<AsStored<Value>> & DefaultEncoding,
  ...none: OnlyIfStoringChanges<Value>
): Keyspace<AsStored<Value>, Value>
export function keyspace<Value, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: KeyspaceOptions<Value, Input>,
): Keyspace<Value, Input>
export function keyspace<Value>(
  node: HoldfastNode,
  name: string,
  options: KeyspaceOptions<Value>,
): Keyspace<Value> {
  requireNode(node)
  requireText('name of the keyspace', name, 60)
  const subject = `the keyspace "${name}"`
  requireObject(`options of ${subject}`, options, ['folder', 'consistency', 'members', 'copies'])
  checkOptionNames(node, subject, options, keyspaceNames)
  checkOptionNames(node, `quorum of ${subject}`, options.quorum, quorumNames)
  const placement = validatePlacement(subject, options)
  const { folder, quorum, merge, sizeMax, timeoutMs = 5_000 } = options
  requireText(`folder of ${subject}`, folder, 1_000)
  requireOneOf(`consistency of ${subject}`, options.consistency, consistencies)
  requireInteger(`timeoutMs of ${subject}`, timeoutMs, 100, 600_000)
  requireOptions(`quorum of ${subject}`, quorum)
  if (quorum !== undefined) {
    requireInteger(`quorum.read of ${subject}`, quorum.read, 1, placement.copies)
    requireInteger(`quorum.write of ${subject}`, quorum.write, 1, placement.copies)
  }
  if (merge !== undefined) requireFunction(`merge of ${subject}`, merge)
  if (sizeMax !== undefined) requireInteger(`sizeMax of ${subject}`, sizeMax, 1_000, 2 ** 31)
  requireVersioned(subject, options)
  const settings = { folder, quorum, sizeMax, timeoutMs, keepsSiblings: merge !== undefined }
  const definition = { kind: 'keyspace', name, ...placement, ...settings }
  return node.part('keyspace', name, options, () =>
    createKeyspacePart(node, subject, options, createReplicatedStore(node, definition)),
  )
}

function createKeyspacePart<Value>(
  node: HoldfastNode,
  subject: string,
  options: KeyspaceOptions<Value>,
  { call, position, shardOf: _shardOf, ...part }: ReplicatedStore,
): Keyspace<Value> & Part {
  const valueSubject = `a value of ${subject}`
  const callSubject = `a call of ${subject}`
  const values = versionedValues(valueSubject, options)
  const { merge = (latest: Value) => latest } = options

  function parsePosition(text: string): readonly Vector[] {
    const isText = typeof text === 'string' && /^[0-9a-z._]{1,3000}$/.test(text)
    const shards = (isText ? text.split('_') : []).map((shard) =>
      shard.split('.').map((time) => Number.parseInt(time, 36)),
    )
    const fits = shards.every((vector) => isVector(vector, options.copies))
    if (fits && shards.length === position().length) return shards
    throw new InvalidArgumentError(
      `atLeast is ${shownValue(text)}; expected a position of ${subject}`,
    )
  }

  function resolveCall(
    key: string,
    callOptions: KeyspaceCallOptions | undefined,
    allowed = consistencies,
  ) {
    requireText('key', key, 512)
    requireOptions('options of the call', callOptions)
    checkOptionNames(node, callSubject, callOptions, callNames)
    const { consistency = options.consistency, signal, atLeast } = callOptions ?? {}
    requireOneOf('consistency', consistency, allowed)
    return {
      consistency,
      signal,
      atLeast: atLeast === undefined ? atLeast : parsePosition(atLeast),
    }
  }

  async function encode(
    value: Value,
    store: (value: Value) => Promise<StoredValue> = values.store,
  ): Promise<string> {
    if (catchRejection(value, () => {}))
      throw new InvalidArgumentError(`${valueSubject} is a promise; expected a JSON value`)
    const text = JSON.stringify(await store(value))
    requireLength(valueSubject, text, 262_144)
    return text
  }

  async function decode(response: CallResult): Promise<Value | undefined> {
    let merged: Value | undefined
    for (const text of response.values) {
      const value = await values.read(JSON.parse(text))
      merged = merged === undefined ? value : merge(merged, value)
    }
    return merged
  }

  return {
    ...part,
    async get(key, callOptions) {
      const resolved = resolveCall(key, callOptions)
      return decode(await call({ key, consistency: resolved.consistency }, resolved))
    },
    async set(key, value, callOptions) {
      const resolved = resolveCall(key, callOptions)
      await call({ key, consistency: resolved.consistency, value: await encode(value) }, resolved)
    },
    async update(key, change, callOptions) {
      const { consistency, signal, atLeast } = resolveCall(key, callOptions, weaker)
      requireFunction('change', change)
      requireFunction(`merge of ${subject}, which update needs,`, options.merge)
      const read = await call({ key, consistency }, { signal, atLeast })
      const versions = read.values.map((text): StoredValue => JSON.parse(text))
      const pending = await values.beginUpdate(versions, merge)
      const store = async (result: Value) => (await pending.write(result)).stored
      const value = await encode(change(pending.value), store)
      const replaces = read.position
      await call({ key, consistency, value, replaces, atLeast: replaces }, { signal })
    },
    async delete(key, callOptions) {
      const resolved = resolveCall(key, callOptions)
      await call({ key, consistency: resolved.consistency, value: null }, resolved)
    },
    position: () =>
      position()
        .map((vector) => vector.map((time) => time.toString(36)).join('.'))
        .join('_'),
  }
}
