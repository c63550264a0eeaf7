/**
 * The public types of sessions.
 */
import type { VersionedOptions } from '../../ports/versioned.ts'
import type { SessionStore } from './session-store.ts'

export interface Session<Data> {
  /**
   * The secret session id. With `sealedCookie` and `jwt`, any call may return a new one: always send the latest to the
   * client.
   */
  readonly id: string
  readonly data: Data
  readonly owner: string | undefined
}

export interface SessionsOptions<Data, Input = unknown> extends VersionedOptions<Data, Input> {
  /** Idle timeout: the session ends after this long without use, or up to 10 % later. 1_000 to 400 days. */
  readonly idleMs: number
  /**
   * Absolute timeout: the session ends this long after the login, even if it is in use. 1_000 to 400 days.
   * @defaultValue 30 days, or `idleMs` if that is longer
   */
  readonly ageMaxMs?: number
  /**
   * Returns the user of a session (1 to 200 characters, or an integer), or `null` or `undefined` for a guest. `deleteAll`
   * requires it. It also applies to sessions that were created before it was added or changed.
   */
  readonly owner?: (data: Data) => string | number | bigint | null | undefined
  /**
   * Where the session data is kept.
   * @defaultValue central()
   */
  readonly store?: SessionStore
}

/** `undefined` means that the id is unknown, changed, expired or logged out. The event `sessionRefused` says which. */
export interface Sessions<Data, Input = Data> {
  readonly name: string
  readonly ageMaxMs: number
  /**
   * Creates a session.
   * @param data at most 65_536 characters of JSON. A token holds about 2_500 bytes.
   */
  create(data: Input): Promise<Session<Data>>
  /**
   * Reads a session and resets its idle timeout.
   * @throws `schema-mismatch` or `format-too-new`; the session is left unchanged.
   */
  get(id: string): Promise<Session<Data> | undefined>
  /**
   * Changes the data atomically.
   * @param change runs again after a conflict with another process. It must keep the owner.
   * @throws `outcome-unknown`: the change may be stored, so read before you repeat it.
   */
  update(id: string, change: (data: Data) => Input): Promise<Session<Data> | undefined>
  /**
   * Regenerates the session id and applies the change in the same write. Call it at every login and change of
   * privileges, to prevent session fixation. For ten seconds the old id can still log out and read the earlier data.
   */
  renew(id: string, change?: (data: Data) => Input): Promise<Session<Data> | undefined>
  /**
   * Returns an identifier that stays the same when the id changes. It is not secret, and does not prove that the
   * session is valid.
   */
  identify(id: string): Promise<string | undefined>
  /** Ends the session. Idempotent. */
  delete(id: string): Promise<void>
  /** Ends all sessions of an owner with one write. Safe to repeat. */
  deleteAll(owner: string | number | bigint): Promise<void>
}
