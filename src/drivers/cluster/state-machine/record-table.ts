/**
 * The replicated table of versioned records, with their due and expiry times. Callers pass the time.
 *
 * The table is a map of spaces. A space has its rows and the additions that it remembers by id, each with an index by
 * time. One more index has the expiries of the rows of all spaces. Rows and additions are written only by `storeRow`,
 * `remove`, `storeAddition` and `expireAdditions`, which keep the indexes and `size` in step. A space exists only while
 * it has a row or an addition.
 *
 * Members of every release must compute the same table from the same commands. A change to a result, to a limit or to
 * the order of the calls of `nextVersion` makes them diverge. Rows are immutable, because open snapshots share them.
 */
import { InvalidArgumentError, LimitExceededError } from '../../../core/errors/errors.ts'
import { requireInteger, requireLength, requireText } from '../../../core/options/arguments.ts'
import type {
  Addition,
  DuePage,
  DueRecord,
  RecordWrite,
  StoredRecord,
  Taken,
  TakeOptions,
} from '../../../core/ports/record-store.ts'
import { utf8SortKey } from '../../../core/runtime/text/utf8-order.ts'
import { type Meter, overheadBytes, textBytes } from '../quota/sizes.ts'
import { createExpiryIndex, type ExpiryIndex } from './expiry-index.ts'
import { clusterLimits } from './limits.ts'
import { type OrderedMap, orderedMap } from './ordered-map.ts'

export interface RecordRow extends StoredRecord {
  /** When `take` may return the record. Absent: never. */
  readonly dueMs?: number
  /** When the record expires. Absent: never. */
  readonly endsMs?: number
}

/** The result of an addition with an id, kept to deduplicate retries. */
export interface AdditionRow {
  readonly key: string
  readonly id: string
  readonly answer: bigint
  readonly forgetMs: number
}

export interface SpaceSnapshot {
  readonly space: string
  readonly rows: Iterable<RecordRow>
  readonly additions: Iterable<AdditionRow>
}

export type DueRow = Omit<DueRecord, 'value'> & { readonly value?: string }

export interface RecordTable {
  get(space: string, key: string): StoredRecord | undefined
  put(write: RecordWrite, nowMs: number): bigint | undefined
  add(space: string, key: string, addition: Addition, nowMs: number): bigint | undefined
  take(space: string, options: TakeOptions, nowMs: number): Taken
  /** Stops early once the values have `lengthMax` characters. */
  list(
    space: string,
    page: { readonly after?: string; readonly limit: number; readonly lengthMax?: number },
  ): readonly StoredRecord[]
  /** Omits the values once they have `takenLengthMax` characters. */
  listDue(space: string, page: DuePage, nowMs: number): readonly DueRow[]
  /** The number of rows in all spaces. */
  size(): number
  sizeBytes(): number
  /** By how much `put` would grow the table. */
  putGrowth(write: RecordWrite): number
  addGrowth(space: string, key: string, id: string | undefined): number
  /** The size of the result of `take`, which the client's session keeps. */
  takeGrowth(space: string, limit: number, nowMs: number): number
  /** Only the next addition in such a space frees these ids. */
  spacesWithExpiredIds(nowMs: number): Iterable<string>
  /** Deletes expired records. Call it first whenever the time advances. */
  expire(nowMs: number): void
  nextExpiryMs(): number | undefined
  /** Whether a record becomes due after this time. */
  hasDueAfter(nowMs: number): boolean
  load(snapshot: SpaceSnapshot): void
  /** Later changes do not affect the snapshot. */
  snapshot(): readonly SpaceSnapshot[]
}

export interface RecordTableOptions {
  /** Larger with each call. */
  nextVersion(): bigint
  /** Notifies the watchers of a space. */
  wake(space: string): void
}

interface Space {
  /** By `utf8SortKey` of the key, so that they are listed in the order of their bytes. */
  readonly rows: OrderedMap<RecordRow>
  /** The `dueMs` of the rows, by key. */
  readonly due: ExpiryIndex
  /** By key and id, joined with U+0000. */
  readonly additions: OrderedMap<AdditionRow>
  /** The `forgetMs` of the additions, under the same names. */
  readonly forgets: ExpiryIndex
}

const int64Max = 2n ** 63n - 1n
export const durationMaxMs: number = 100 * 366 * 86_400_000
const retainMsDefault = 86_400_000
/**
 * Limits the total length of the values that `take` returns, because the client's session keeps the result in the replicated
 * state.
 */
const takenLengthMax = 1_000_000
const takenMax = 100

export function recordTable({ nextVersion, wake }: RecordTableOptions): RecordTable {
  const spaces: OrderedMap<Space> = orderedMap()
  /** The `endsMs` of the rows, by space and key, joined with U+0000. */
  const expiries = createExpiryIndex()
  const meter: Meter = { bytes: 0 }
  /** The number of rows and additions. */
  let size = 0

  function getOrCreateSpace(name: string): Space {
    const existing = spaces.get(name)
    if (existing) return existing
    const due = createExpiryIndex()
    const forgets = createExpiryIndex()
    const rows = orderedMap(meter, (row: RecordRow) => recordBytes(name, row))
    const created: Space = {
      rows,
      due,
      additions: orderedMap<AdditionRow>(meter, additionBytes),
      forgets,
    }
    spaces.set(name, created)
    return created
  }
  function requireCapacity(): void {
    if (size >= clusterLimits.rowsMax) throw new LimitExceededError(`${size} records`)
  }
  function storeRow(space: string, row: RecordRow): void {
    const { rows, due } = getOrCreateSpace(space)
    const before = rows.size
    rows.set(utf8SortKey(row.key), row)
    size += rows.size - before
    due.put(row.key, row.dueMs)
    expiries.put(`${space}\0${row.key}`, row.endsMs)
  }
  function remove(space: string, key: string): void {
    const { rows, due, additions } = getOrCreateSpace(space)
    if (rows.delete(utf8SortKey(key))) size -= 1
    due.put(key, undefined)
    expiries.put(`${space}\0${key}`, undefined)
    if (rows.size + additions.size === 0) spaces.delete(space)
  }
  const rowOf = (space: string, key: string): RecordRow | undefined =>
    spaces.get(space)?.rows.get(utf8SortKey(key))

  function storeAddition(space: string, row: AdditionRow): void {
    const { additions, forgets } = getOrCreateSpace(space)
    const name = `${row.key}\0${row.id}`
    additions.set(name, row)
    forgets.put(name, row.forgetMs)
    size += 1
  }
  function expireAdditions({ additions, forgets }: Space, nowMs: number): void {
    for (const name of [...forgets.until(nowMs)]) {
      additions.delete(name)
      forgets.put(name, undefined)
      size -= 1
    }
  }

  return {
    ...growthEstimates(spaces),
    size: () => size,
    sizeBytes: () => meter.bytes + spaces.size * overheadBytes.space,
    get(space, key) {
      const row = rowOf(space, key)
      return row && toStoredRecord(row)
    },
    put(write, nowMs) {
      requireWrite(write)
      const { space, key, expected, value, dueInMs, expiresInMs } = write
      const row = rowOf(space, key)
      if (expected !== (row?.version ?? 'absent')) return undefined
      if (!row) requireCapacity()
      const version = nextVersion()
      if (expiresInMs === 0) remove(space, key)
      else {
        // What the write leaves out stays as it is.
        const dueMs = dueInMs === undefined ? row?.dueMs : toDueMs(dueInMs, nowMs)
        const endsMs = expiresInMs === undefined ? row?.endsMs : nowMs + expiresInMs
        storeRow(space, rowWith({ key, value: value ?? row?.value ?? '', version }, dueMs, endsMs))
      }
      if (write.wakes) wake(space)
      return version
    },
    add(space, key, addition, nowMs) {
      requireSpaceAndKey(space, key)
      requireAddition(addition)
      const { by, min, max, id, retainMs = retainMsDefault } = addition
      const current = spaces.get(space)
      if (current) expireAdditions(current, nowMs)
      if (current && current.rows.size + current.additions.size === 0) spaces.delete(space)
      const existing = id === undefined ? undefined : current?.additions.get(`${key}\0${id}`)
      if (existing) return existing.answer
      const row = rowOf(space, key)
      const sum = parseCounter(key, row?.value) + BigInt(by)
      if (sum > int64Max || sum < -int64Max) return undefined
      if (min !== undefined && sum < min) return undefined
      if (max !== undefined && sum > max) return undefined
      requireCapacity()
      const written = { key, value: String(sum), version: nextVersion() }
      storeRow(space, rowWith(written, row?.dueMs, row?.endsMs))
      if (id !== undefined) {
        storeAddition(space, { key, id, answer: sum, forgetMs: nowMs + retainMs })
      }
      return sum
    },
    take(space, { limit, holdMs }, nowMs) {
      requireInteger('limit', limit, 1, takenMax)
      requireInteger('holdMs', holdMs, 1, 86_400_000)
      const { rows, due } = spaces.get(space) ?? {}
      const records: StoredRecord[] = []
      let length = 0
      // The keys are copied first, because `storeRow` changes the index.
      for (const key of [...first(due?.until(nowMs) ?? [], limit)]) {
        const row = rows?.get(utf8SortKey(key))
        if (!row) continue
        length += row.value.length
        if (records.length > 0 && length > takenLengthMax) break
        const taken = { ...row, version: nextVersion(), dueMs: nowMs + holdMs }
        storeRow(space, taken)
        records.push(toStoredRecord(taken))
      }
      const nextMs = due?.firstMs()
      return nextMs === undefined ? { records } : { records, nextInMs: Math.max(0, nextMs - nowMs) }
    },
    list(space, { after, limit, lengthMax = Infinity }) {
      requireInteger('limit', limit, 1, 1_000)
      const records: StoredRecord[] = []
      const from = after === undefined ? '' : utf8SortKey(after)
      let length = 0
      for (const [sortKey, row] of spaces.get(space)?.rows.from(from) ?? []) {
        if (after !== undefined && sortKey <= from) continue
        records.push(toStoredRecord(row))
        length += row.value.length
        if (records.length === limit || length >= lengthMax) break
      }
      return records
    },
    listDue: (space, page, nowMs) => listDue(spaces.get(space), page, nowMs),
    expire(nowMs) {
      for (const name of [...expiries.until(nowMs)]) {
        const at = name.indexOf('\0')
        remove(name.slice(0, at), name.slice(at + 1))
      }
    },
    nextExpiryMs: () => expiries.firstMs(),
    hasDueAfter(nowMs) {
      for (const [, { due }] of spaces.from('')) if (due.nextAfter(nowMs) !== undefined) return true
      return false
    },
    load({ space, rows, additions }) {
      for (const row of rows) storeRow(space, row)
      for (const row of additions) storeAddition(space, row)
    },
    snapshot: () =>
      [...spaces.from('')].map(([space, { rows, additions }]) => ({
        space,
        rows: rows.snapshot(),
        additions: additions.snapshot(),
      })),
  }
}

/** What a write would add, so that the leader can check its quota before it proposes the write. These change nothing. */
function growthEstimates(
  spaces: OrderedMap<Space>,
): Pick<RecordTable, 'putGrowth' | 'addGrowth' | 'takeGrowth' | 'spacesWithExpiredIds'> {
  const newRowBytes = (space: string, row: Omit<RecordRow, 'version'>): number =>
    recordBytes(space, row) + (spaces.get(space) ? 0 : overheadBytes.space)
  return {
    putGrowth({ space, key, expected, value, dueInMs, expiresInMs }) {
      if (expiresInMs === 0) return 0
      const row = expected === 'absent' ? undefined : spaces.get(space)?.rows.get(utf8SortKey(key))
      if (expected !== (row?.version ?? 'absent')) return 0
      const next = rowWith(
        { key, value: value ?? row?.value ?? '', version: 0n },
        dueInMs === undefined ? row?.dueMs : toDueMs(dueInMs, 0),
        expiresInMs ?? row?.endsMs,
      )
      return row ? recordBytes(space, next) - recordBytes(space, row) : newRowBytes(space, next)
    },
    addGrowth(space, key, id) {
      const { rows, additions } = spaces.get(space) ?? {}
      if (id !== undefined && additions?.get(`${key}\0${id}`)) return 0
      const ofRow = rows?.get(utf8SortKey(key)) ? 0 : newRowBytes(space, { key, value: '0' })
      return ofRow + (id === undefined ? 0 : additionBytes({ key, id }))
    },
    takeGrowth(space, limit, nowMs) {
      const { rows, due } = spaces.get(space) ?? {}
      let bytes = 0
      for (const key of first(due?.until(nowMs) ?? [], Math.min(limit, takenMax))) {
        if (bytes > takenLengthMax) break
        bytes += textBytes(key) + textBytes(rows?.get(utf8SortKey(key))?.value ?? '')
      }
      return bytes
    },
    *spacesWithExpiredIds(nowMs) {
      for (const [name, { forgets }] of spaces.from('')) {
        if ((forgets.firstMs() ?? Infinity) <= nowMs) yield name
      }
    },
  }
}

/** The indexes hold copies of the key, and so does the map if the key has another sort key. */
function recordBytes(space: string, row: Omit<RecordRow, 'version'>): number {
  const keyBytes = textBytes(row.key)
  const due = row.dueMs === undefined ? 0 : overheadBytes.expiry + keyBytes
  const expiry =
    row.endsMs === undefined ? 0 : overheadBytes.recordExpiry + 2 * (space.length + keyBytes)
  const sortKey = /[\ud800-\uffff]/.test(row.key) ? keyBytes : 0
  return overheadBytes.record + keyBytes + sortKey + textBytes(row.value) + due + expiry
}

function additionBytes({ key, id }: Pick<AdditionRow, 'key' | 'id'>): number {
  return overheadBytes.addition + overheadBytes.expiry + 3 * (textBytes(key) + textBytes(id))
}

function* first<Value>(values: Iterable<Value>, limit: number): Generator<Value> {
  let left = limit
  for (const value of values) {
    yield value
    left -= 1
    if (!(left > 0)) return
  }
}

const toStoredRecord = ({ key, value, version }: RecordRow): StoredRecord => ({
  key,
  value,
  version,
})

function rowWith(record: StoredRecord, dueMs?: number, endsMs?: number): RecordRow {
  return {
    ...record,
    ...(dueMs === undefined ? {} : { dueMs }),
    ...(endsMs === undefined ? {} : { endsMs }),
  }
}

const toDueMs = (inMs: number | 'never', nowMs: number): number | undefined =>
  inMs === 'never' ? undefined : nowMs + inMs

/** Canonical decimal digits, below 2^63 either way. @throws {InvalidArgumentError} */
function parseCounter(key: string, value = '0'): bigint {
  if (/^(0|-?[1-9]\d{0,18})$/.test(value)) {
    const number = BigInt(value)
    if (number <= int64Max && number >= -int64Max) return number
  }
  throw new InvalidArgumentError(`the record "${key.slice(0, 60)}" holds no number`)
}

function requireSpaceAndKey(space: string, key: string): void {
  requireText('space', space, 100)
  requireText('key', key, 512)
}

function requireWrite({ space, key, value, dueInMs, expiresInMs, expected }: RecordWrite): void {
  requireSpaceAndKey(space, key)
  if (value !== undefined) requireLength('value', value, clusterLimits.valueMaxBytes)
  else if (expected === 'absent') throw new InvalidArgumentError('a new record has no value')
  if (dueInMs !== undefined && dueInMs !== 'never')
    requireInteger('dueInMs', dueInMs, 0, durationMaxMs)
  if (expiresInMs !== undefined) requireInteger('expiresInMs', expiresInMs, 0, durationMaxMs)
}

function requireAddition({ by, id, retainMs }: Addition): void {
  requireInteger('by', by, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)
  if (id !== undefined) requireText('id', id, 200)
  if (retainMs !== undefined) requireInteger('retainMs', retainMs, 1, 604_800_000)
}

function listDue(
  space: { readonly rows: OrderedMap<RecordRow>; readonly due: ExpiryIndex } | undefined,
  { prefix, limit }: DuePage,
  nowMs: number,
): readonly DueRow[] {
  requireInteger('limit', limit, 1, 1_000)
  const found: DueRow[] = []
  let length = 0
  for (const key of space?.due.until(Number.POSITIVE_INFINITY) ?? []) {
    const row = key.startsWith(prefix) ? space?.rows.get(utf8SortKey(key)) : undefined
    if (row === undefined) continue
    const { value, version, dueMs = nowMs } = row
    length += value.length
    found.push({ key, version, dueInMs: dueMs - nowMs, ...(length <= takenLengthMax && { value }) })
    if (found.length === limit) break
  }
  return found
}
