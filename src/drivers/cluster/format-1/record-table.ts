/**
 * The records and counters of a cluster of release 0.1, as far as replaying its log needs them.
 */

import { InvalidArgumentError, LimitExceededError } from '../../../core/errors/errors.ts'
import { requireInteger, requireLength, requireText } from '../../../core/options/arguments.ts'
import { createExpiryIndex, type ExpiryIndex } from '../state-machine/expiry-index.ts'
import { type OrderedMap, orderedMap } from '../state-machine/ordered-map.ts'

export interface RecordRow {
  readonly key: string
  readonly value: string
  readonly version: bigint
  readonly dueMs?: number
  readonly endsMs?: number
}

export interface RecordWrite {
  readonly space: string
  readonly key: string
  readonly value: string
  readonly expected: bigint | 'absent' | 'any'
  readonly dueInMs?: number
  readonly expiresInMs?: number
}

export interface RecordTable {
  putAll(writes: readonly RecordWrite[], nowMs: number): readonly bigint[] | undefined
  delete(space: string, key: string, expected: bigint, nowMs: number): boolean
  increment(space: string, key: string, by: bigint): bigint
  /** Deletes what has run out. */
  expire(nowMs: number): void
  picture(): RecordsPicture
  load(picture: RecordsPicture): void
}

/** All of it as it is now; later changes do not show in it. */
export interface RecordsPicture {
  readonly spaces: Iterable<{
    readonly space: string
    readonly rows: Iterable<RecordRow>
    readonly sums: Iterable<CounterRow>
  }>
}

export interface CounterRow {
  readonly key: string
  readonly sum: bigint
}

interface Space {
  readonly rows: OrderedMap<RecordRow>
  readonly sums: OrderedMap<CounterRow>
  readonly ends: ExpiryIndex
}

const rowsMax = 1_000_000
const int64Max = 2n ** 63n - 1n
const yearsMs = 100 * 366 * 86_400_000

export function recordTable(nextVersion: () => bigint): RecordTable {
  const spaces: OrderedMap<Space> = orderedMap()
  let size = 0
  const spaceOf = (space: string): Space => {
    const known = spaces.get(space)
    if (known !== undefined) return known
    const made = { rows: orderedMap(), sums: orderedMap(), ends: createExpiryIndex() }
    spaces.set(space, made as Space)
    return made as Space
  }

  function rowOf(space: string, key: string, nowMs: number): RecordRow | undefined {
    requirePlace(space, key)
    const row = spaces.get(space)?.rows.get(key)
    return row !== undefined && lives(row, nowMs) ? row : undefined
  }
  function keep(into: Space, row: RecordRow): void {
    const before = into.rows.size
    into.rows.set(row.key, row)
    into.ends.put(row.key, row.endsMs)
    size += into.rows.size - before
  }
  function remove(from: Space, key: string): void {
    if (from.rows.delete(key)) size -= 1
    from.ends.put(key, undefined)
  }
  function meets({ space, key, expected }: RecordWrite, nowMs: number): boolean {
    const row = rowOf(space, key, nowMs)
    if (expected === 'any') return true
    return expected === 'absent' ? row === undefined : row?.version === expected
  }
  function store(write: RecordWrite, nowMs: number): bigint {
    const { space, key, value, dueInMs, expiresInMs } = write
    const version = nextVersion()
    keep(spaceOf(space), {
      key,
      value,
      version,
      ...(dueInMs === undefined ? {} : { dueMs: nowMs + dueInMs }),
      ...(expiresInMs === undefined ? {} : { endsMs: nowMs + expiresInMs }),
    })
    return version
  }
  function requireCapacity(more: number): void {
    if (size + more > rowsMax) throw new LimitExceededError(`${size} records of ${rowsMax}`)
  }

  return {
    putAll(writes, nowMs) {
      requireWrites(writes)
      if (!writes.every((write) => meets(write, nowMs))) return undefined
      requireCapacity(
        writes.filter(({ space, key }) => rowOf(space, key, nowMs) === undefined).length,
      )
      return writes.map((write) => store(write, nowMs))
    },
    delete(space, key, expected, nowMs) {
      if (rowOf(space, key, nowMs)?.version !== expected) return false
      remove(spaceOf(space), key)
      return true
    },
    increment(space, key, by) {
      requirePlace(space, key)
      const { sums } = spaceOf(space)
      const before = sums.get(key)
      if (before === undefined) requireCapacity(1)
      const sum = (before?.sum ?? 0n) + by
      if (sum > int64Max || sum < -int64Max - 1n) {
        throw new InvalidArgumentError(`adding ${by} to "${key}" leaves the range of 64 bits`)
      }
      if (before === undefined) size += 1
      sums.set(key, { key, sum })
      return sum
    },
    expire(nowMs) {
      for (const [, space] of spaces.from('')) {
        for (const key of [...space.ends.until(nowMs)]) remove(space, key)
      }
    },
    picture: () => ({
      spaces: [...spaces.from('')].map(([space, { rows, sums }]) => {
        return { space, rows: rows.snapshot(), sums: sums.snapshot() }
      }),
    }),
    load(picture) {
      spaces.clear()
      size = 0
      for (const { space, rows, sums } of picture.spaces) {
        const into = spaceOf(space)
        for (const row of rows) keep(into, row)
        for (const counter of sums) {
          into.sums.set(counter.key, counter)
          size += 1
        }
      }
    },
  }
}

function lives({ endsMs }: RecordRow, nowMs: number): boolean {
  return endsMs === undefined || endsMs > nowMs
}

function requirePlace(space: string, key: string): void {
  requireText('space', space, 100)
  requireText('key', key, 512)
}

function requireWrites(writes: readonly RecordWrite[]): void {
  requireInteger('the number of writes', writes.length, 1, 100)
  const places = new Set(writes.map(({ space, key }) => JSON.stringify([space, key])))
  if (places.size < writes.length) {
    throw new InvalidArgumentError('one record is written twice in one call')
  }
  for (const { space, key, value, dueInMs, expiresInMs } of writes) {
    requirePlace(space, key)
    requireLength('value', value, 1_048_576)
    if (dueInMs !== undefined) requireInteger('dueInMs', dueInMs, 0, yearsMs)
    if (expiresInMs !== undefined) requireInteger('expiresInMs', expiresInMs, 0, yearsMs)
  }
}
