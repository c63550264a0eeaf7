/**
 * The stored form of a session, and its pure transitions. It holds only digests of the id, so a leaked copy of the store cannot
 * be used to log in.
 *
 * When tokens carry the data, each new token of a session has the next *revision*. A change stays in the record for as long as
 * a token without it is accepted. A parallel request with an older token therefore sees the change, and a lost response loses
 * nothing. Once the client has presented a token, the first recorded use at least a minute later rejects all earlier tokens:
 *
 *     recorded event                  newest  changed  oldest  shown  `data` of the record
 *     login with data A               0       0        0              absent: token 0 has A
 *     update to B                     1       1        0              B, which overrides the A of token 0
 *     use of token 1                  1       1        0       1      B
 *     use of token 1, a minute later  1       1        1              absent: token 0 is rejected, and token 1 has B
 *
 * So `oldest` and `changed` never exceed `newest`, and the record has `data` exactly while `oldest < changed`.
 */

import { CorruptDataError, FormatTooNewError } from '../../../core/errors/errors.ts'
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import type { StoredValue } from '../../../core/values/versioned.ts'

export interface Ownership {
  readonly owner?: string | undefined
  /** The owner's logout epoch at the time of the login. `deleteAll` changes the epoch. */
  readonly epoch?: string | undefined
}

export interface SessionRecord extends Ownership {
  /** The digest of the secret. */
  readonly proof: string
  readonly loginMs: number
  readonly usedMs: number
  /** The idle timeout of the last writer, and the expiry that it gave the record. Releases up to 0.3 set neither. */
  readonly idleMs?: number
  readonly expiresMs?: number
  /** Owners that later versions of the option `owner` derived. None had ever been logged out everywhere. */
  readonly aliases?: readonly string[] | undefined
  /** The session's entries in the index of owners, and the result of `identify`. Releases up to 0.4 set neither. */
  readonly indexed?: { readonly owners: readonly string[]; readonly untilMs: number } | undefined
  readonly identifier?: string
  /** Absent if every accepted token carries the current data. */
  readonly data?: StoredValue | undefined
  readonly tokens?: Revisions | undefined
  /** The session as it was before the last `renew`. */
  readonly previous?: PreviousSession | undefined
}

export interface PreviousSession extends Ownership {
  readonly proof: string
  readonly data: StoredValue
  readonly untilMs: number
}

interface Revisions {
  readonly newest: number
  /** The first revision that carries the current data. */
  readonly changed: number
  /** The oldest revision that is accepted. */
  readonly oldest: number
  /** A revision that the client has presented, which becomes `oldest` after `overlapMs`. */
  readonly shown?: { readonly revision: number; readonly atMs: number }
}

const formatVersion = 1
const aliasesMax = 4
/** The grace period for requests that were in flight when the client got a newer token. */
const overlapMs = 60_000

/** Keeps 128 bits, as many as the secrets have. The time that comparing digests takes reveals nothing about a secret. */
export function digest(secret: string): string {
  return sha256Hex(secret).slice(0, 32)
}

/** Identifies a session across renewals, and is not secret. */
export const identifierOf = (handle: string): string => digest(`identity/${handle}`)

export function ownersOf({ owner, aliases = [] }: SessionRecord): readonly string[] {
  return owner === undefined ? aliases : [owner, ...aliases]
}

/** Where the data is after `create` and `renew`, when there is only one id. */
export function firstRevision(
  data: StoredValue,
  carriesData: boolean,
): Pick<SessionRecord, 'data' | 'tokens'> {
  return carriesData ? { tokens: { newest: 0, changed: 0, oldest: 0 } } : { data }
}

/** Records a request with this revision, and drops what no request can need any more. */
export function markUsed(record: SessionRecord, revision: number, nowMs: number): SessionRecord {
  const previous = nowMs < (record.previous?.untilMs ?? 0) ? record.previous : undefined
  const next = { ...record, usedMs: nowMs, previous }
  if (record.tokens === undefined) return next
  const { newest, changed, shown } = record.tokens
  // A grace period is running. A newer revision does not restart it, or a busy client would keep old tokens valid for ever.
  if (shown !== undefined && nowMs - shown.atMs < overlapMs) return next
  const oldest = shown?.revision ?? record.tokens.oldest
  return {
    ...next,
    data: oldest < changed ? record.data : undefined,
    tokens: {
      newest,
      changed,
      oldest,
      ...(revision > oldest && { shown: { revision, atMs: nowMs } }),
    },
  }
}

/** Records an owner that differs from the one at the login, so that processes with another option see its logout. */
export function withAlias(record: SessionRecord, owner: string | undefined): SessionRecord {
  const { aliases = [] } = record
  if (owner === undefined || owner === record.owner || aliases.includes(owner)) return record
  return { ...record, aliases: [...aliases, owner].slice(-aliasesMax) }
}

/** Adds a token revision, and replaces the data if `data` is given. */
export function addRevision(record: SessionRecord, data?: StoredValue): SessionRecord {
  const next = data === undefined ? record : { ...record, data }
  if (record.tokens === undefined) return next
  const newest = record.tokens.newest + 1
  return { ...next, tokens: { ...record.tokens, newest, ...(data && { changed: newest }) } }
}

export function encodeRecord(record: SessionRecord): string {
  return JSON.stringify({ v: formatVersion, ...record })
}

/** Errors never quote the text, because it is personal data. */
export function decodeRecord(subject: string, text: string): SessionRecord {
  let record: (SessionRecord & { readonly v: number }) | null
  try {
    record = JSON.parse(text)
  } catch {
    record = null
  }
  if (record !== null && record.v > formatVersion) {
    throw new FormatTooNewError(`${subject} has format ${record.v}; expected ${formatVersion}`)
  }
  if (typeof record?.proof === 'string' && typeof record.loginMs === 'number') return record
  throw new CorruptDataError(`the record of ${subject} cannot be read`)
}
