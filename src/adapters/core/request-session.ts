/**
 * The session of a request, as handlers see it.
 */
import type { HoldfastError } from '../../core/errors/errors.ts'

/**
 * The session of one request. Its changes take effect in the order of the calls. Once the response has begun, `create` and
 * `renew` throw `cancelled`, because the cookie is a header. `problems` answers 401 for the `session-…` codes.
 */
export interface RequestSession<Data> {
  /** `undefined` if there is no session, or it could not be read. */
  readonly data: Data | undefined
  readonly owner: string | undefined
  /**
   * Why the session could not be read: an outage, or data that does not match the schema. The cookie and the session are
   * kept.
   */
  readonly error: HoldfastError | undefined
  /** The data. @throws `session-missing`, `session-refused`, `session-unreadable`, or the error of an outage. */
  require(): Data
  /** Ends the current session, if there is one, and creates a new one. */
  create(data: Data): Promise<Data>
  /** @throws as `require`, and `session-ended` if it has ended or got a new id during this request. */
  update(change: (data: Data) => Data): Promise<Data>
  /**
   * Like `update`, and gives the session a new id. Use it at a login that keeps a guest's data, and when privileges
   * change. If a login is submitted twice within ten seconds, the second request gets a session of its own.
   */
  renew(change?: (data: Data) => Data): Promise<Data>
  /** Ends the session, as at a logout. */
  delete(): Promise<void>
}
