/**
 * The public types of sessions.
 */
import type { VersionedOptions, WriteVersionOptions } from '../../../core/values/versioned.ts'
import type { SessionStore } from './session-store.ts'

/** The middleware's method for a `renew` that has lost to an equal one, as when a login form is submitted twice. */
export const repeatRenewal: unique symbol = Symbol.for('holdfast.sessions.repeatRenewal')

export interface Session<Data> {
  /**
   * The secret session id. With `sealedCookie` and `jwt`, any call may return a new one: always send the latest to the
   * client.
   */
  readonly id: string
  readonly data: Data
  readonly owner: string | undefined
}

/** A session as its owner sees it in a list of devices. It cannot be used to log in. */
export interface SessionSummary<Data> {
  /** What `identify` returns for the session's id. Pass it to `end`. */
  readonly identifier: string
  /** `undefined` with `sealedCookie` and `jwt`, where the client has the data, and if it does not match the schema or has a newer version. */
  readonly data: Data | undefined
  readonly loginAtMs: number
  /** The last use, or up to five minutes earlier. */
  readonly usedAtMs: number
}

export interface SessionsOptions<Data, Input = unknown>
  extends VersionedOptions<Data, Input>,
    WriteVersionOptions<NoInfer<Data>> {
  /** Idle timeout: the session ends after this long without use, or up to 10 % later. 1_000 to 400 days. */
  readonly idleMs: number
  /**
   * Absolute timeout: the session ends this long after the login, even if it is in use. 1_000 to 400 days.
   * @defaultValue 30 days, or `idleMs` if that is longer
   */
  readonly ageMaxMs?: number
  /**
   * Returns the user of a session (1 to 200 characters, or an integer), or `null` or `undefined` for a guest. `list`, `end` and
   * `deleteAll` require it. It also applies to sessions that were created before it was added or changed.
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
  /** Lists the sessions of an owner, newest login first. It does not extend them. */
  list(owner: string | number | bigint): Promise<readonly SessionSummary<Data>[]>
  /**
   * Ends one session of an owner. Safe to repeat.
   * @param identifier from `list` or `identify`.
   * @returns `false` if this owner has no such session.
   */
  end(owner: string | number | bigint, identifier: string): Promise<boolean>
  /** Ends all sessions of an owner at once, and then deletes their data. Safe to repeat. */
  deleteAll(owner: string | number | bigint): Promise<void>
}
