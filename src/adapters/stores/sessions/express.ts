/**
 * A store for express-session. That library saves new and existing sessions with the same call, so the store remembers
 * which session objects it has loaded or saved, and only replaces those.
 */
import type { SessionData, Store } from 'express-session'
import type { HoldfastNode } from '../../../ports/node.ts'
import { loadPackage } from '../packages.ts'
import { type Callback, type SessionStoreOptions, sessionEntries } from './session-entries.ts'

/** Without a callback, each method returns a promise. */
export type ExpressSessionStore = {
  get(id: string): Promise<SessionData | null>
  set(id: string, session: SessionData): Promise<void>
  touch(id: string, session: SessionData): Promise<void>
  destroy(id: string): Promise<void>
  all(): Promise<(SessionData & { id: string })[]>
  ids(): Promise<string[]>
  ids(callback: Callback<string[]>): void
  length(): Promise<number>
  clear(): Promise<void>
} & Store &
  Required<Pick<Store, 'all' | 'clear' | 'length' | 'touch'>>

/**
 * Creates a durable store for express-session. A late request cannot revive a session that was destroyed, regenerated or
 * cleared.
 *
 * @param name that of the underlying `store`.
 * @example
 * import session from 'express-session'
 *
 * const middleware = (secret: string) =>
 *   session({ store: expressSessionStore(node, 'sessions'), secret, resave: false, saveUninitialized: false })
 */
export function expressSessionStore(
  node: HoldfastNode,
  name: string,
  options: SessionStoreOptions = {},
): ExpressSessionStore {
  const { entries, read, serialize, ttlMsOf, reply } = sessionEntries(node, name, options)
  /** The id under which a session is stored. Its cookie is a key too, because a copy of the session shares it. */
  const storedIds = new WeakMap<object, string>()
  /** The expiry that a cookie had when it was loaded. */
  const loadedExpiries = new WeakMap<object, number>()

  function markStored<Session extends SessionData | null>(id: string, session: Session): Session {
    if (session !== null) storedIds.set(session, id).set(session.cookie ?? session, id)
    return session
  }

  function markLoaded<Session extends SessionData | null>(id: string, session: Session): Session {
    if (session?.cookie) loadedExpiries.set(session.cookie, expiresMsOf(session))
    return markStored(id, session)
  }

  /** `util.promisify` warns of a function that returns a promise although it got a callback. */
  function respond<Result>(callback: Callback<Result> | undefined, call: Promise<Result>) {
    reply(callback, call)
    return callback ? undefined : call
  }

  async function save(id: string, session: SessionData): Promise<void> {
    const [text, ttlMs] = [serialize(session), ttlMsOf(session)]
    const isStored = storedIds.get(session) === id || storedIds.get(session.cookie) === id
    // `touch` extends the entry but not the cookie in it, so an expiry that is still as loaded may be out of date.
    const keepsTtl = isStored && loadedExpiries.get(session.cookie) === expiresMsOf(session)
    if (ttlMs <= 0 && !keepsTtl) return destroy(id)
    if (!isStored) {
      await entries.set(id, text, { ttlMs })
      markStored(id, session)
      return
    }
    const saving = keepsTtl
      ? entries.update(id, (old) => old && text)
      : entries.replace(id, text, { ttlMs })
    if (!(await saving)) node.observer.event('sessionRefused', { name, reason: 'unknown' })
  }

  async function touch(id: string, session: SessionData): Promise<void> {
    const ttlMs = ttlMsOf(session)
    await (ttlMs > 0 ? entries.touch(id, { ttlMs }) : destroy(id))
  }

  async function destroy(id: string): Promise<void> {
    await entries.delete(id)
  }

  async function readAll(): Promise<SessionData[]> {
    const sessions: SessionData[] = []
    for await (const { key, value } of entries.list())
      sessions.push(markLoaded(key, { ...JSON.parse(value), id: key }))
    return sessions
  }

  async function readIds(): Promise<string[]> {
    const ids: string[] = []
    for await (const { key } of entries.list()) ids.push(key)
    return ids
  }

  class HoldfastStore extends loadPackage('express-session').Store {
    override createSession(
      ...[request, data]: Parameters<Store['createSession']>
    ): ReturnType<Store['createSession']> {
      // Applications also call this for data that was never stored.
      const id = storedIds.get(data)
      const session = super.createSession(request, data)
      return id === undefined ? session : markLoaded(id, session)
    }
    get(id: string, callback?: Callback<SessionData | null>) {
      const loading = read<SessionData>(id).then((session) => markLoaded(id, session))
      return respond(callback, loading)
    }
    set(id: string, session: SessionData, callback?: Callback<void>) {
      return respond(callback, save(id, session))
    }
    override touch(id: string, session: SessionData, callback?: Callback<void>) {
      return respond(callback, touch(id, session))
    }
    destroy(id: string, callback?: Callback<void>) {
      return respond(callback, destroy(id))
    }
    override all(callback?: Callback<SessionData[]>) {
      return respond(callback, readAll())
    }
    ids(callback?: Callback<string[]>) {
      return respond(callback, readIds())
    }
    override length(callback?: Callback<number>) {
      return respond(
        callback,
        readIds().then(({ length }) => length),
      )
    }
    override clear(callback?: Callback<void>) {
      return respond(callback, entries.clear())
    }
  }
  return new HoldfastStore() as ExpressSessionStore
}

const expiresMsOf = ({ cookie }: SessionData): number =>
  new Date(cookie?.expires || Number.NaN).getTime()
