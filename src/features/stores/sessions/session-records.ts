/**
 * Looks up the record of a session id and decides whether the id is still valid. Every write is a compare-and-set, so none can
 * revive a record that was deleted or has expired.
 */

import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import { throwReadError } from '../../../core/errors/read-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { StoredValue } from '../../../core/values/versioned.ts'
import { createOwnerIndex } from './owner-index.ts'
import {
  decodeRecord,
  digest,
  encodeRecord,
  identifierOf,
  type Ownership,
  ownersOf,
  type SessionRecord,
} from './session-record.ts'
import type { Claims, SessionStorage } from './session-store.ts'

export type RefusalReason =
  'not-authentic' | 'unknown' | 'expired' | 'logged-out' | 'renewed' | 'replayed'

export interface SessionLookup {
  /** `renewed`: the id before the last `renew`, in its grace period. `replayed`: a token that was replaced long ago. */
  readonly status: 'current' | 'renewed' | 'replayed'
  readonly record: SessionRecord
  readonly version: bigint
  /** Data and owner as this id may see them. */
  readonly data: StoredValue
  readonly owner: string | undefined
}

interface LiveSession {
  /** The digest of its handle. */
  readonly key: string
  readonly record: SessionRecord
  readonly version: bigint
}

export interface SessionRecords {
  /** @param identifier skips the sessions that are known to have another. */
  ownedBy(owner: string, identifier?: string): Promise<readonly LiveSession[]>
  find(claims: Claims): Promise<SessionLookup | RefusalReason>
  /** Resolves with `false` on a conflict. */
  put(handle: string, record: SessionRecord, expected: bigint | 'absent'): Promise<boolean>
  delete(key: string, expected: bigint): Promise<boolean>
  ownership(owner: string | undefined): Promise<Ownership>
  raiseEpoch(owner: string): Promise<void>
  /** Deletes the records of the owner's sessions that are logged out. A custom storage cannot list them, so there they expire. */
  deleteLoggedOut(owner: string): Promise<void>
  /**
   * Whether an owner that was not recorded at the login has been logged out everywhere. Nothing tells whether that was
   * before the login, so every logout counts.
   */
  isAliasLoggedOut(lookup: SessionLookup, owner: string | undefined): Promise<boolean>
  /** Whether a use must be written: the last one is old, or was written under other timeouts. */
  needsTouch(record: SessionRecord, nowMs: number): boolean
  /** How long the session lives after its last use. */
  ttlMs(record: SessionRecord): number
}

const readsAtOnce = 50
/** A use is written only this often, so most requests only read. */
const touchEveryMs = (idleMs: number): number => Math.min(idleMs / 10, 300_000)

export function createSessionRecords(
  node: HoldfastNode,
  name: string,
  customStorage: SessionStorage | undefined,
  { idleMs, ageMaxMs }: { readonly idleMs: number; readonly ageMaxMs: number },
): SessionRecords {
  const space = `session:${name}`
  const epochs = `session-epoch:${name}`
  const storage = () => customStorage ?? node.port('sessions', space)
  const index = customStorage
    ? undefined
    : createOwnerIndex(name, () => node.port('sessions', space), ageMaxMs)
  const unusedMsMax = idleMs + touchEveryMs(idleMs)

  async function ownership(owner: string | undefined): Promise<Ownership> {
    if (owner === undefined) return {}
    const records = await storage()
    return { owner, epoch: (await records.get(epochs, owner).catch(throwReadError))?.value }
  }

  async function isLoggedOut({ owner, epoch }: Ownership): Promise<boolean> {
    return (await ownership(owner)).epoch !== epoch
  }

  async function isAnyLoggedOut(record: SessionRecord): Promise<boolean> {
    if (await isLoggedOut(record)) return true
    for (const owner of record.aliases ?? []) if (await isLoggedOut({ owner })) return true
    return false
  }

  function ttlMs({ loginMs, usedMs }: SessionRecord): number {
    return Math.max(1, Math.ceil(Math.min(unusedMsMax, loginMs + ageMaxMs - usedMs)))
  }

  const expiresMs = (record: SessionRecord): number => record.usedMs + ttlMs(record)

  /** The engine expires idle records, but too late if they were written under a longer `idleMs`. */
  function isIdle(record: SessionRecord, nowMs: number): boolean {
    const { usedMs, idleMs: writtenMs = Number.POSITIVE_INFINITY } = record
    return writtenMs > idleMs && nowMs >= usedMs + touchEveryMs(writtenMs) + idleMs
  }

  async function readLive(key: string): Promise<LiveSession | RefusalReason> {
    const stored = await (await storage()).get(space, key).catch(throwReadError)
    if (stored === undefined) return 'unknown'
    const { version } = stored
    const record = decodeRecord(`a session of "${name}"`, stored.value)
    const nowMs = node.runtime.clock.wallMs()
    if (nowMs >= record.loginMs + ageMaxMs || isIdle(record, nowMs)) return 'expired'
    return (await isAnyLoggedOut(record)) ? 'logged-out' : { key, record, version }
  }

  async function ownedBy(owner: string, identifier?: string): Promise<readonly LiveSession[]> {
    if (index === undefined) {
      throw new CapabilityMissingError(
        `the store of the sessions "${name}" cannot list them; use deleteAll, or the store central()`,
      )
    }
    const keys = await index.keysOf(owner, identifier).catch(throwReadError)
    const found: (LiveSession | RefusalReason)[] = []
    for (let start = 0; start < keys.length; start += readsAtOnce)
      found.push(...(await Promise.all(keys.slice(start, start + readsAtOnce).map(readLive))))
    return found
      .filter((one) => typeof one !== 'string')
      .filter(({ record }) => ownersOf(record).includes(owner))
  }

  async function deleteIfLoggedOut(key: string): Promise<void> {
    const records = await storage()
    for (;;) {
      const stored = await records.get(space, key)
      if (stored === undefined) return
      if (!(await isAnyLoggedOut(decodeRecord(`a session of "${name}"`, stored.value)))) return
      const deleted = await records.put({ space, key, expected: stored.version, expiresInMs: 0 })
      if (deleted) return
    }
  }

  return {
    ownedBy,
    async deleteLoggedOut(owner) {
      const keys = (await index?.keysOf(owner)) ?? []
      for (let start = 0; start < keys.length; start += readsAtOnce)
        await Promise.all(keys.slice(start, start + readsAtOnce).map(deleteIfLoggedOut))
    },
    ownership,
    ttlMs,
    isAliasLoggedOut: async (lookup, owner) => owner !== lookup.owner && isLoggedOut({ owner }),
    needsTouch: (record, nowMs) =>
      Math.abs(nowMs - record.usedMs) >= touchEveryMs(idleMs) ||
      record.expiresMs !== expiresMs(record) ||
      index?.covers(record, record.expiresMs) === false,
    async find(claims) {
      const live = await readLive(digest(claims.handle))
      if (typeof live === 'string') return live
      const { record, version } = live
      const proof = digest(claims.secret)
      const { previous, owner, tokens, data = claims.data } = record
      if (proof === previous?.proof) {
        if (node.runtime.clock.wallMs() >= previous.untilMs) return 'renewed'
        if (await isLoggedOut(previous)) return 'logged-out'
        return { status: 'renewed', record, version, data: previous.data, owner: previous.owner }
      }
      if (proof !== record.proof || data === undefined) return 'not-authentic'
      const status = claims.revision < (tokens?.oldest ?? 0) ? 'replayed' : 'current'
      return { status, record, version, data, owner }
    },
    async put(handle, record, expected) {
      const records = await storage()
      const key = digest(handle)
      const next = { ...record, idleMs, expiresMs: expiresMs(record) }
      if (index?.covers(record, next.expiresMs) === false) {
        next.identifier = identifierOf(handle)
        next.indexed = await index.add(key, next, ttlMs(record))
      }
      const write = { space, key, value: encodeRecord(next), expected }
      return (await records.put({ ...write, expiresInMs: ttlMs(record) })) !== undefined
    },
    async delete(key, expected) {
      const records = await storage()
      return (await records.put({ space, key, expected, expiresInMs: 0 })) !== undefined
    },
    async raiseEpoch(owner) {
      // The epoch never expires, because restarting its count would revive old sessions.
      await (await storage()).add(epochs, owner, { by: 1 })
    },
  }
}
