/**
 * Conflict-free replicated data types (CRDTs) as users see them: JSON values in, checked arguments, copies out.
 * A write throws `limit-exceeded` if it would grow the state beyond 32 MiB.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireText } from '../../../core/options/arguments.ts'
import {
  LwwMapReplica,
  OrSetReplica,
  PnCounterReplica,
} from '../../../core/protocols/crdt/crdts.ts'
import { keyLengthMax, valueLengthMax } from '../../../core/protocols/crdt/entry.ts'
import type { Replica, ReplicaSettings } from '../../../core/protocols/crdt/replica.ts'
import { canonicalJson } from '../../../core/values/canonical-json.ts'
import type { AsJson, AsStored, IfStoringChanges } from '../../../core/values/codec.ts'
import { jsonForOthers } from '../../../core/values/json/encode.ts'
import { parseValue, stringifySorted } from '../../../core/values/json/text.ts'

export interface Crdt<State> {
  readonly crdt: string
  /** For use without a network. */
  create(replica: string): State
}

/** Items are JSON of up to 1_024 characters, compared by value. An addition wins over a concurrent deletion. */
export interface OrSet<Item, Input = Item> {
  /** Adds the item on this replica. Gossip carries it to the others. */
  add(item: Input | Item): void
  /** Removes the additions of the item that this replica has seen. */
  delete(item: Input | Item): void
  /** Whether this replica has the item. */
  has(item: Input | Item): boolean
  /** In the same order on all replicas. */
  values(): readonly Item[]
}

export interface PnCounter {
  /** @param by a whole number, which may be negative. */
  add(by: number): void
  /** Rounded beyond ±2^53. */
  value(): number
}

/** Keys have up to 1_024 characters, values up to 65_536 as JSON. Of two concurrent writes to a key, one is lost. */
export interface LwwMap<Value, Input = Value> {
  /** Sets the key on this replica. Of concurrent writes, the last wins. */
  set(key: string, value: Input | Value): void
  /** Returns the value, or `undefined` if the key has none. */
  get(key: string): Value | undefined
  /** Removes the key. */
  delete(key: string): void
  /** Sorted. */
  keys(): readonly string[]
}

type BeforeWrite = () => void

export interface ReplicatedCrdt<State> extends Crdt<State> {
  /** @param beforeWrite refuses a write by throwing. */
  replicate(settings: ReplicaSettings, beforeWrite: BeforeWrite): { state: State; replica: Replica }
}

function defineCrdt<Kind extends Replica, State>(
  crdt: string,
  Type: new (settings: ReplicaSettings) => Kind,
  wrap: (replica: Kind, writable: () => Kind) => State,
): ReplicatedCrdt<State> {
  function replicate(settings: ReplicaSettings, beforeWrite: BeforeWrite) {
    const replica = new Type(settings)
    const state = wrap(replica, () => {
      beforeWrite()
      return replica
    })
    return { state, replica }
  }
  function create(id: string): State {
    requireText('name of the replica', id, 200)
    // Without a network, no replica needs a tombstone.
    return replicate({ id, retainMs: 0 }, () => {}).state
  }
  // Not enumerable: only `gossip` calls it.
  return Object.defineProperty({ crdt, create, replicate }, 'replicate', { enumerable: false })
}

function requireValue(subject: string, value: unknown): void {
  if (value === undefined)
    throw new InvalidArgumentError(`${subject} is undefined; expected a value`)
}

/** Items are equal if their JSON is, so they are stored as only that. */
function encodeItem(item: unknown): string {
  const subject = 'item of the set'
  requireValue(subject, item)
  jsonForOthers(subject, item)
  return canonicalJson(subject, item, keyLengthMax)
}

function validateKey(key: string): string {
  requireText('key of the map', key, keyLengthMax)
  return key
}

const sets = defineCrdt(
  'orSet',
  OrSetReplica,
  (replica, writable): OrSet<unknown> => ({
    add: (item) => writable().add(encodeItem(item)),
    delete: (item) => writable().delete(encodeItem(item)),
    has: (item) => replica.has(encodeItem(item)),
    values: () => replica.values().map((text) => JSON.parse(text)),
  }),
)

const counters = defineCrdt(
  'pnCounter',
  PnCounterReplica,
  (replica, writable): PnCounter => ({
    add(by) {
      requireInteger('amount for the counter', by, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)
      writable().add(by)
    },
    value: () => replica.value(),
  }),
)

const maps = defineCrdt(
  'lwwMap',
  LwwMapReplica,
  (replica, writable): LwwMap<unknown> => ({
    set(key, value) {
      requireValue('value of the map', value)
      const text = stringifySorted('value of the map', value, valueLengthMax)
      writable().set(validateKey(key), text)
    },
    get(key) {
      const text = replica.get(validateKey(key))
      return text === undefined ? undefined : parseValue(text)
    },
    delete: (key) => writable().delete(validateKey(key)),
    keys: () => replica.keys(),
  }),
)

/** An observed-remove set, a CRDT for `gossip`. An addition wins over a concurrent deletion. */
export function orSet<Item>(
  ...none: IfStoringChanges<Item, [], never, AsJson<Item>>
): Crdt<OrSet<AsJson<Item>, Item>>
export function orSet<Item>(): Crdt<OrSet<Item>>
export function orSet<Item>(): Crdt<OrSet<Item>> {
  return sets as Crdt<OrSet<Item>>
}

/**
 * A counter that goes up and down, a CRDT for `gossip`. It keeps one entry for each run of a process that has changed
 * it.
 */
export function pnCounter(): Crdt<PnCounter> {
  return counters
}

/** A last-writer-wins map, a CRDT for `gossip`. Wall clocks decide between concurrent writes. */
export function lwwMap<Value>(
  ...none: IfStoringChanges<Value, []>
): Crdt<LwwMap<AsStored<Value>, Value>>
export function lwwMap<Value>(): Crdt<LwwMap<Value>>
export function lwwMap<Value>(): Crdt<LwwMap<Value>> {
  return maps as Crdt<LwwMap<Value>>
}
