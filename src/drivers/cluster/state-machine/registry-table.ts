/**
 * The replicated table of registry sessions and their entries. Callers pass the time.
 */
import { LimitExceededError } from '../../../errors.ts'
import { requireInteger, requireLength, requireText } from '../../../ports/arguments.ts'
import type { RegistryEntry } from '../../../ports/registry.ts'
import { timeIndex } from './expiry-index.ts'
import { clusterLimits } from './limits.ts'
import { type OrderedMap, orderedMap } from './ordered-map.ts'

export interface RegistryTable {
  open(ttlMs: number, owner: string, nowMs: number): bigint
  keepAlive(session: bigint, ttlMs: number, nowMs: number): boolean
  register(session: bigint, key: string, value: string): 'registered' | 'taken' | 'over'
  deregister(session: bigint, key: string): boolean
  close(session: bigint): void
  list(prefix: string): readonly RegistryEntry[]
  /** Closes expired sessions. Call it first whenever the time advances. */
  expire(nowMs: number): void
  firstEndMs(): number | undefined
  load(picture: RegistryPicture): void
  picture(): RegistryPicture
}

export interface SessionRow {
  readonly incarnation: bigint
  readonly owner: string
  readonly endsMs: number
}

/** Later changes do not affect a snapshot. */
export interface RegistryPicture {
  readonly sessions: Iterable<SessionRow>
  readonly entries: Iterable<RegistryEntry>
}

export interface RegistryTableOptions {
  /** Larger with each call. */
  nextIncarnation(): bigint
  /** Notifies watchers. */
  changed(): void
}

const ttlMaxMs = 3_600_000

export function registryTable({ nextIncarnation, changed }: RegistryTableOptions): RegistryTable {
  const sessions: OrderedMap<SessionRow> = orderedMap()
  const ends = timeIndex()
  const entries: OrderedMap<RegistryEntry> = orderedMap()
  const keysOf = new Map<bigint, Set<string>>()

  function keepSession(row: SessionRow): void {
    const name = String(row.incarnation)
    sessions.set(name, row)
    ends.put(name, row.endsMs)
  }
  function keepEntry(entry: RegistryEntry): void {
    entries.set(entry.key, entry)
    const keys = keysOf.get(entry.incarnation) ?? new Set()
    keysOf.set(entry.incarnation, keys.add(entry.key))
  }
  function close(session: bigint): void {
    const name = String(session)
    sessions.delete(name)
    ends.put(name, undefined)
    const keys = keysOf.get(session)
    if (keys === undefined) return
    for (const key of keys) entries.delete(key)
    keysOf.delete(session)
    changed()
  }

  return {
    open(ttlMs, owner, nowMs) {
      requireInteger('ttlMs', ttlMs, clusterLimits.sessionTtlMinMs, ttlMaxMs)
      requireLength('owner', owner, 200)
      const { sessionsMax } = clusterLimits
      if (sessions.size >= sessionsMax) throw new LimitExceededError(`${sessionsMax} sessions`)
      const incarnation = nextIncarnation()
      keepSession({ incarnation, owner, endsMs: nowMs + ttlMs })
      return incarnation
    },
    keepAlive(session, ttlMs, nowMs) {
      requireInteger('ttlMs', ttlMs, clusterLimits.sessionTtlMinMs, ttlMaxMs)
      const row = sessions.get(String(session))
      if (row) keepSession({ ...row, endsMs: Math.max(row.endsMs, nowMs + ttlMs) })
      return row !== undefined
    },
    register(session, key, value) {
      requireText('key', key, 512)
      requireLength('value', value, 16_384)
      const owner = sessions.get(String(session))
      if (!owner) return 'over'
      const there = entries.get(key)
      if (there && there.incarnation !== session) return 'taken'
      if (!there && entries.size >= clusterLimits.entriesMax) {
        throw new LimitExceededError(`${clusterLimits.entriesMax} entries are in the registry`)
      }
      keepEntry({ key, value, incarnation: owner.incarnation })
      changed()
      return 'registered'
    },
    deregister(session, key) {
      if (entries.get(key)?.incarnation !== session) return false
      entries.delete(key)
      keysOf.get(session)?.delete(key)
      changed()
      return true
    },
    close,
    list(prefix) {
      const found: RegistryEntry[] = []
      for (const [key, entry] of entries.from(prefix)) {
        if (!key.startsWith(prefix)) break
        found.push(entry)
      }
      return found
    },
    expire(nowMs) {
      for (const name of [...ends.until(nowMs)]) close(BigInt(name))
    },
    firstEndMs: () => ends.firstMs(),
    load(picture) {
      for (const session of picture.sessions) keepSession(session)
      for (const entry of picture.entries) keepEntry(entry)
    },
    picture: () => ({ sessions: sessions.picture(), entries: entries.picture() }),
  }
}
