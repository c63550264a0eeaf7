/**
 * One replica of a keyspace, a delta-state CRDT. It changes only by its own writes and by whole deltas, so it never has
 * an effect without its cause, whichever keys the two have.
 *
 * Each write has a dot: its member and a time that is above all times that the member has seen. The header's vector has the
 * latest time of each member. A version that the vector covers and that is not in `entries` has therefore been overwritten,
 * which is how a merge tells an old version from a concurrent one.
 */
import type { Delta, Entry, Header, Stored, Version } from './types.ts'
import { covers, type Dot, includes, join, type Vector, withDot, zeroVector } from './vector.ts'
import { hasDot, mergeVersions, sizeOf, visibleVersions } from './versions.ts'

export type Content = Omit<Version, keyof Dot | 'term'>

export interface Replica {
  readonly entries: ReadonlyMap<string, readonly Version[]>
  /** The keys that show no value, the oldest first. */
  readonly tombstones: ReadonlySet<string>
  header(): Header
  size(): number
  get(key: string): readonly Version[]
  /** Replaces all versions of the key but `siblings`. */
  write(wallMs: number, key: string, content: Content, siblings?: readonly Version[]): void
  /** @returns `undefined` if more than `countMax` keys have changed. */
  delta(since: Vector | null, countMax: number): Delta | undefined
  /** @returns `false` if this replica lacks the base of the delta. */
  merge(delta: Delta): boolean
  /** @param stable every member has these writes, and this replica has all that are concurrent with them. */
  collect(stable: Vector): void
  raiseTerm(term: number): void
  beginRecovery(): void
  endRecovery(wallMs: number): void
  isDirty(): boolean
  /** What has changed since the last call. */
  takeDirty(): Stored
}

const none: readonly Version[] = []
/** After a recovery the member's time jumps past the writes that were lost with its disk, so no session waits for them. */
const recoveryJump = 10_000
const collectedMax = 100_000

export function emptyHeader(count: number, isReady: boolean): Header {
  return { vector: zeroVector(count), collected: zeroVector(count), term: 0, isReady }
}

export function createReplica(member: number, stored: Stored): Replica {
  const entries = new Map<string, readonly Version[]>()
  const tombstones = new Set<string>()
  /** The keys that have changed since `takeDirty`. */
  const dirty = new Set<string>()
  let { header } = stored
  /** The header at the last `takeDirty`. Headers are immutable, so a change shows in their identity. */
  let cleanHeader = header
  let size = 0
  const get = (key: string): readonly Version[] => entries.get(key) ?? none
  const index = changeIndex(header.vector.length, (change) => hasDot(get(change.key), change))
  /** A hybrid logical clock, in microseconds. */
  const nextTime = (wallMs: number): number =>
    Math.max(Math.floor(wallMs * 1_000), Math.max(...header.vector) + 1)

  function entriesOf(keys: Iterable<string>): Entry[] {
    const result: Entry[] = []
    for (const key of keys) result.push([key, get(key)])
    return result
  }

  /** Every change of an entry goes through here, which keeps `size`, `dirty` and `tombstones` right. */
  function put(key: string, versions: readonly Version[]): void {
    const before = get(key)
    if (versions === before) return
    size += sizeOf(key, versions) - sizeOf(key, before)
    dirty.add(key)
    tombstones.delete(key)
    if (versions.length === 0) entries.delete(key)
    else entries.set(key, versions)
    if (versions.length > 0 && visibleVersions(versions).length === 0) tombstones.add(key)
  }

  function mergeEntries(ours: Vector, theirs: Stored): void {
    if (theirs.entries.length === 0) return
    const changes: Change[] = []
    for (const [key, versions] of theirs.entries) {
      put(key, mergeVersions(get(key), ours, versions, theirs.header.vector))
      for (const dot of versions) {
        if (!includes(ours, dot)) changes.push({ member: dot.member, time: dot.time, key })
      }
    }
    for (const change of changes.sort((left, right) => left.time - right.time)) index.add(change)
  }

  /** A complete copy needs no tombstones: what it covers and does not list was deleted. */
  function dropUnlisted(theirs: Stored): void {
    const listed = new Set(theirs.entries.map(([key]) => key))
    for (const [key, versions] of entries) {
      if (!listed.has(key))
        put(key, mergeVersions(versions, header.vector, none, theirs.header.vector))
    }
  }

  function advance(vector: Vector, collected: Vector): void {
    header = { vector, collected, term: header.term, isReady: header.isReady }
  }

  function raiseTerm(term: number): void {
    if (term > header.term) header = { ...header, term }
  }

  mergeEntries([], stored)
  dirty.clear()

  return {
    entries,
    tombstones,
    get,
    raiseTerm,
    header: () => header,
    size: () => size,
    write(wallMs, key, { value, isExclusive, tag, expiresAtMs }, siblings = none) {
      const time = nextTime(wallMs)
      const version = { member, time, term: header.term, value, isExclusive, tag, expiresAtMs }
      put(key, [version, ...siblings])
      index.add({ member, time, key })
      advance(withDot(header.vector, version), header.collected)
    },
    delta(since, countMax) {
      if (since === null) return { base: null, header, entries: [...entries] }
      const base = join(since, header.collected)
      const keys = covers(base, header.vector) ? [] : index.keysSince(base, countMax)
      return keys && { base, header, entries: entriesOf(keys) }
    },
    merge(delta) {
      if (delta.base === null) dropUnlisted(delta)
      else if (!covers(header.vector, delta.base)) return false
      mergeEntries(header.vector, delta)
      raiseTerm(delta.header.term)
      const vector = join(header.vector, delta.header.vector)
      const collected = join(header.collected, delta.header.collected)
      if (vector !== header.vector || collected !== header.collected) advance(vector, collected)
      return true
    },
    collect(stable) {
      let left = collectedMax
      for (const key of tombstones) {
        if (left === 0 || !get(key).every((version) => includes(stable, version))) return
        left -= 1
        advance(header.vector, get(key).reduce(withDot, header.collected))
        put(key, none)
      }
    },
    beginRecovery() {
      header = { ...header, isReady: false }
    },
    endRecovery(wallMs) {
      const vector = withDot(header.vector, { member, time: nextTime(wallMs) + recoveryJump })
      header = { ...header, vector, isReady: true }
    },
    isDirty: () => header !== cleanHeader || dirty.size > 0,
    takeDirty() {
      const changed = entriesOf(dirty)
      if (changed.length > 0) dirty.clear()
      cleanHeader = header
      return { header, entries: changed }
    },
  }
}

interface Change extends Dot {
  readonly key: string
}

interface ChangeIndex {
  /** Later than all changes of its member so far. */
  add(change: Change): void
  /** @returns `undefined` if there are more than `countMax`. */
  keysSince(base: Vector, countMax: number): ReadonlySet<string> | undefined
}

/**
 * An index of keys by the dots of their versions. It makes the cost of anti-entropy follow the number of changes, not
 * the number of keys.
 */
function changeIndex(size: number, isCurrent: (change: Change) => boolean): ChangeIndex {
  let byMember: Change[][] = []
  while (byMember.length < size) byMember.push([])
  /** Replaced versions are dropped each time the index has doubled. */
  let capacity = 8

  return {
    add(change) {
      byMember[change.member]?.push(change)
      capacity -= 1
      if (capacity > 0) return
      byMember = byMember.map((changes) => changes.filter(isCurrent))
      capacity = byMember.reduce((sum, { length }) => sum + length, 8)
    },
    keysSince(base, countMax) {
      const keys = new Set<string>()
      for (const changes of byMember) {
        for (let index = changes.length - 1; index >= 0; index -= 1) {
          const change = changes[index] as Change
          if (change.time <= (base[change.member] ?? 0)) break
          if (!isCurrent(change)) continue
          keys.add(change.key)
          if (keys.size > countMax) return undefined
        }
      }
      return keys
    },
  }
}
