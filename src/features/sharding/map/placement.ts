/**
 * Shard placement: which bucket a key belongs to, and which database should hold each bucket. Resharding changes the
 * second. The first changes only when a range is split: see `split-ranges.ts`.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireLength,
  requireList,
  requireObject,
  requireOneOf,
  shownValue,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { hashRing } from '../../services/hashing/hash-ring.ts'
import { type CanonicalKey, keyText } from './shard-key.ts'

export interface ShardPlacement {
  /** A stored fingerprint, which is equal for two placements exactly if they put all keys into the same buckets. */
  readonly placement: string
}

export interface Placement extends ShardPlacement {
  readonly buckets: number
  /** How many columns the key must have. Absent: any number. */
  readonly columns?: number
  /** Whether neighbouring keys are spread over all buckets. */
  readonly isHashed?: boolean
  /**
   * Returns the range of each bucket. Only `byRange` has it.
   * @throws {InvalidArgumentError} if the ranges do not suit keys of this type.
   */
  rangesFor?(type: 'string' | 'bigint'): readonly Range[]
  bucketOf(key: CanonicalKey): number
  /** The database of each bucket. @param present where they are now; empty at first. */
  assign(databases: readonly string[], present: readonly string[]): readonly string[]
}

const bucketsMax = 4_096

const hashNames = optionNames<{ buckets: number }>({ buckets: true }, { shards: 'buckets' })

/**
 * Hash sharding: spreads keys evenly, and resharding moves as few buckets as possible.
 * @param options `buckets` is 1 to 4_096, and cannot be changed later.
 */
export function byHash(options: { readonly buckets: number }): ShardPlacement {
  requireObject('options of byHash()', options, ['buckets'])
  const { buckets } = options
  requireInteger('buckets of byHash()', buckets, 1, bucketsMax)
  requireKnownOptions('byHash()', options, hashNames)
  return hashPlacement(buckets, (databases, present) => {
    const held = (name: string): number => present.filter((owner) => owner === name).length
    const fullestFirst = databases.toSorted().sort((one, other) => held(other) - held(one))
    const capacity = new Map(
      fullestFirst.map((name, rank) => [name, Math.ceil((buckets - rank) / databases.length)]),
    )
    function take(name = ''): string | undefined {
      const left = capacity.get(name) ?? 0
      capacity.set(name, left - 1)
      return left > 0 ? name : undefined
    }
    const kept = Array.from({ length: buckets }, (_, bucket) => take(present[bucket]))
    return kept.map((owner) => owner ?? fullestFirst.find(take) ?? '')
  })
}

/**
 * Consistent hashing of 1,024 buckets. It is less even than `byHash`, but depends only on the names of the databases.
 */
export function byRing(): ShardPlacement {
  const buckets = 1_024
  return hashPlacement(buckets, (nodes) => {
    const ring = hashRing({ nodes })
    return Array.from({ length: buckets }, (_, bucket) => ring.pick(String(bucket)))
  })
}

function hashPlacement(buckets: number, assign: Placement['assign']): Placement {
  const hash = textHash()
  const bucketOf = (key: CanonicalKey): number => hash(keyText(key)).high % buckets
  return { placement: `hash of ${buckets} buckets`, buckets, isHashed: true, bucketOf, assign }
}

export type Range = readonly [from: string, before: string]

/**
 * Range sharding: one range `[from, before]` for each database, where `''` is an open end. Integer keys are compared as
 * numbers, others by UTF-16 code units. To split a range, pass the new `byRange` to `resharding.run`.
 */
export function byRange(ranges: Readonly<Record<string, Range>>): ShardPlacement {
  const entries = validateLists('byRange()', ranges).map(([database, range]) => {
    requireInteger(`number of bounds of "${database}" in byRange()`, range.length, 2, 2)
    return { database, label: JSON.stringify(range) }
  })
  const all = Object.values(ranges)
  const isNumeric = all.flat().every((bound) => /^(-?\d+)?$/.test(bound))
  const fits = { string: areDisjoint(all, String), bigint: isNumeric && areDisjoint(all, BigInt) }
  const inBucketOrder = entries
    .map(({ label }) => label)
    .sort()
    .map((label): Range => JSON.parse(label))
  function rangesFor(type: keyof typeof fits): readonly Range[] {
    if (fits[type]) return inBucketOrder
    throw new InvalidArgumentError(
      `ranges of byRange() are ${JSON.stringify(all)}; expected rising bounds of the key's type, without overlap`,
    )
  }
  if (!fits.string) rangesFor('bigint')
  const placement: Placement = {
    ...listPlacement('range', entries, (key) =>
      rangeBucket(rangesFor(typeof key as keyof typeof fits), key),
    ),
    rangesFor,
  }
  return placement
}

/** @throws {InvalidArgumentError} */
export function rangeBucket(ranges: readonly (Range | null)[], key: string | bigint): number {
  const bucket = ranges.findIndex(
    (range) => range !== null && (!range[0] || key >= range[0]) && (!range[1] || key < range[1]),
  )
  if (bucket < 0) throw uncoveredError('range', key)
  return bucket
}

const uncoveredError = (kind: string, key: string | bigint): Error =>
  new InvalidArgumentError(
    `shard key is ${shownValue(key)}; expected one that a ${kind} of the placement covers`,
  )

function areDisjoint(ranges: readonly Range[], read: (bound: string) => string | bigint): boolean {
  const begins = ([from]: Range, [, before]: Range): boolean =>
    !from || !before || read(from) < read(before)
  return ranges.every((one, at) =>
    ranges.every((other, index) => (begins(one, other) && begins(other, one)) === (at === index)),
  )
}

type Lists = Readonly<Record<string, readonly string[]>>

/** List sharding: names the keys of each database. Each key is one bucket, and any other key is rejected. */
export function byList(lists: Lists): ShardPlacement {
  return listPlacement('list', entriesOf('byList()', lists), (key, buckets) =>
    buckets.get(String(key)),
  )
}

/** Prefix sharding: the longest matching prefix wins, and `''` matches all other keys. Each prefix is one bucket. */
export function byPrefix(prefixes: Lists): ShardPlacement {
  return listPlacement('prefix', entriesOf('byPrefix()', prefixes), (key, buckets) => {
    let prefix = String(key)
    while (prefix !== '' && !buckets.has(prefix)) prefix = prefix.slice(0, -1)
    return buckets.get(prefix)
  })
}

function validateLists(subject: string, lists: Lists): [string, readonly string[]][] {
  requireObject(`databases of ${subject}`, lists)
  const entries = Object.entries(lists)
  requireList(`databases of ${subject}`, entries, 64)
  for (const [database, list] of entries) {
    requireList(`entry "${database}" of ${subject}`, list, bucketsMax)
    for (const text of list) requireLength(`a value of "${database}" in ${subject}`, text, 255)
  }
  return entries
}

const entriesOf = (subject: string, lists: Lists) =>
  validateLists(subject, lists).flatMap(([database, list]) =>
    list.map((label) => ({ database, label })),
  )

function listPlacement(
  kind: string,
  unsorted: readonly { readonly database: string; readonly label: string }[],
  find: (key: string | bigint, buckets: ReadonlyMap<string, number>) => number | undefined,
): Placement {
  requireList(`placement by ${kind}`, unsorted, bucketsMax)
  const entries = unsorted.toSorted((one, other) => (one.label < other.label ? -1 : 1))
  const buckets = new Map(entries.map(({ label }, bucket) => [label, bucket]))
  const duplicate = entries.find(({ label }, bucket) => buckets.get(label) !== bucket)
  if (duplicate !== undefined) {
    throw new InvalidArgumentError(
      `placement by ${kind} has "${duplicate.label}" twice; expected once`,
    )
  }
  const { high, low } = textHash()(JSON.stringify([...buckets.keys()]))
  return {
    placement: `${kind} of ${buckets.size} buckets (${high.toString(16)}-${low.toString(16)})`,
    buckets: buckets.size,
    columns: 1,
    bucketOf([key = '']) {
      const bucket = find(key, buckets)
      if (bucket !== undefined) return bucket
      throw uncoveredError(kind, key)
    },
    assign: (databases) =>
      entries.map(({ database }) => {
        requireOneOf(`database of a ${kind}`, database, databases)
        return database
      }),
  }
}

/**
 * By two or three columns. Each placement chooses one segment of the database's name: with
 * `[byList({ eu: ['DE'], us: ['US'] }), byHash(…)]` the databases are `eu/1`, `eu/2` and `us/1`.
 */
export function composite(placements: readonly ShardPlacement[]): ShardPlacement {
  requireList('placements of composite()', placements, 3)
  const parts = Array.from(placements, (part) =>
    requirePlacement('a placement of composite()', part),
  )
  for (const { columns = 1 } of parts)
    requireInteger('columns of a part of composite()', columns, 1, 1)
  return parts.reduceRight((inner, outer) => nestPlacements(outer, inner))
}

function nestPlacements(outer: Placement, inner: Placement): Placement {
  const buckets = outer.buckets * inner.buckets
  requireInteger('product of the buckets in composite()', buckets, 1, bucketsMax)
  function groupOf(name: string): string {
    if (name.includes('/')) return name.slice(0, name.indexOf('/'))
    throw new InvalidArgumentError(
      `a database of composite() is named "${name}"; expected a segment for each placement, as in "eu/1"`,
    )
  }
  return {
    placement: `${outer.placement}, then ${inner.placement}`,
    buckets,
    columns: 1 + (inner.columns ?? 1),
    bucketOf: (key) =>
      outer.bucketOf(key.slice(0, 1)) * inner.buckets + inner.bucketOf(key.slice(1)),
    assign(databases, present) {
      const groups = present.filter((name, at) => name && at % inner.buckets === 0).map(groupOf)
      return outer.assign([...new Set(databases.map(groupOf))], groups).flatMap((group, at) => {
        const inside = (name: string): string =>
          name.startsWith(`${group}/`) ? name.slice(group.length + 1) : ''
        const current = present.slice(at * inner.buckets, (at + 1) * inner.buckets).map(inside)
        const names = inner.assign(databases.map(inside).filter(Boolean), current)
        return names.map((name) => `${group}/${name}`)
      })
    },
  }
}

/** @throws {InvalidArgumentError} */
export function requirePlacement(subject: string, value: ShardPlacement): Placement {
  if (typeof (value as Partial<Placement> | null)?.bucketOf === 'function')
    return value as Placement
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(value)}; expected what byHash(), byRing(), byRange(), byList(), byPrefix() or composite() returns`,
  )
}
