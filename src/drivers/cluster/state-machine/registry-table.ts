/**
 * The replicated table of registry sessions and their entries. Callers pass the time.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'
import { requireInteger, requireLength, requireText } from '../../../core/options/arguments.ts'
import type { RegistryEntry } from '../../../core/ports/registry.ts'
import { type Meter, overheadBytes, textBytes } from '../quota/sizes.ts'
import { createExpiryIndex } from './expiry-index.ts'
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
  nextExpiryMs(): number | undefined
  sizeBytes(): number
  /** By how much `register` may grow the table. */
  registerGrowth(key: string, value: string): number
  load(snapshot: RegistrySnapshot): void
  snapshot(): RegistrySnapshot
}

export interface SessionRow {
  readonly incarnation: bigint
  readonly owner: string
  readonly endsMs: number
}

/** Later changes do not affect a snapshot. */
export interface RegistrySnapshot {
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

const sessionBytes = ({ owner }: SessionRow): number =>
  overheadBytes.registrySession + textBytes(owner)
const entryBytes = ({ key, value }: Pick<RegistryEntry, 'key' | 'value'>): number =>
  overheadBytes.registryEntry + textBytes(key) + textBytes(value)

export function registryTable({ nextIncarnation, changed }: RegistryTableOptions): RegistryTable {
  const meter: Meter = { bytes: 0 }
  const sessions: OrderedMap<SessionRow> = orderedMap(meter, sessionBytes)
  const expiries = createExpiryIndex()
  const entries: OrderedMap<RegistryEntry> = orderedMap<RegistryEntry>(meter, entryBytes)
  const keysBySession = new Map<bigint, Set<string>>()

  function storeSession(row: SessionRow): void {
    const name = String(row.incarnation)
    sessions.set(name, row)
    expiries.put(name, row.endsMs)
  }
  function storeEntry(entry: RegistryEntry): void {
    entries.set(entry.key, entry)
    const keys = keysBySession.get(entry.incarnation) ?? new Set()
    keysBySession.set(entry.incarnation, keys.add(entry.key))
  }
  function close(session: bigint): void {
    const name = String(session)
    sessions.delete(name)
    expiries.put(name, undefined)
    const keys = keysBySession.get(session)
    if (keys === undefined) return
    for (const key of keys) entries.delete(key)
    keysBySession.delete(session)
    changed()
  }

  return {
    open(ttlMs, owner, nowMs) {
      requireInteger('ttlMs', ttlMs, clusterLimits.sessionTtlMinMs, ttlMaxMs)
      requireLength('owner', owner, 200)
      const { sessionsMax } = clusterLimits
      if (sessions.size >= sessionsMax) throw new LimitExceededError(`${sessionsMax} sessions`)
      const incarnation = nextIncarnation()
      storeSession({ incarnation, owner, endsMs: nowMs + ttlMs })
      return incarnation
    },
    keepAlive(session, ttlMs, nowMs) {
      requireInteger('ttlMs', ttlMs, clusterLimits.sessionTtlMinMs, ttlMaxMs)
      const row = sessions.get(String(session))
      if (row) storeSession({ ...row, endsMs: Math.max(row.endsMs, nowMs + ttlMs) })
      return row !== undefined
    },
    register(session, key, value) {
      requireText('key', key, 512)
      requireLength('value', value, 16_384)
      const owner = sessions.get(String(session))
      if (!owner) return 'over'
      const existing = entries.get(key)
      if (existing && existing.incarnation !== session) return 'taken'
      if (!existing && entries.size >= clusterLimits.entriesMax) {
        throw new LimitExceededError(`${clusterLimits.entriesMax} entries are in the registry`)
      }
      storeEntry({ key, value, incarnation: owner.incarnation })
      changed()
      return 'registered'
    },
    deregister(session, key) {
      if (entries.get(key)?.incarnation !== session) return false
      entries.delete(key)
      keysBySession.get(session)?.delete(key)
      changed()
      return true
    },
    close,
    list(prefix) {
      const matches: RegistryEntry[] = []
      for (const [key, entry] of entries.from(prefix)) {
        if (!key.startsWith(prefix)) break
        matches.push(entry)
      }
      return matches
    },
    expire(nowMs) {
      for (const name of [...expiries.until(nowMs)]) close(BigInt(name))
    },
    nextExpiryMs: () => expiries.firstMs(),
    sizeBytes: () => meter.bytes,
    registerGrowth(key, value) {
      const existing = entries.get(key)
      return entryBytes({ key, value }) - (existing ? entryBytes(existing) : 0)
    },
    load(snapshot) {
      for (const session of snapshot.sessions) storeSession(session)
      for (const entry of snapshot.entries) storeEntry(entry)
    },
    snapshot: () => ({ sessions: sessions.snapshot(), entries: entries.snapshot() }),
  }
}
