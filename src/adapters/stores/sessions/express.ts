/**
 * A store for express-session. That library saves new and existing sessions with the same call, so the store remembers
 * which session objects it has loaded or saved, and only replaces those.
 */
import type { SessionData, Store } from 'express-session'
import type { HoldfastNode } from '../../../ports/node.ts'
import { loadPackage } from '../packages.ts'
import { type Callback, type SessionStoreOptions, sessionEntries } from './session-entries.ts'

export type ExpressSessionStore = Store &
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

  function markStored<Session extends SessionData | null>(id: string, session: Session): Session {
    if (session !== null) storedIds.set(session, id).set(session.cookie ?? session, id)
    return session
  }

  async function save(id: string, session: SessionData): Promise<void> {
    const expiry = { ttlMs: ttlMsOf(session) }
    if (expiry.ttlMs <= 0) return destroy(id)
    if (storedIds.get(session) !== id && storedIds.get(session.cookie) !== id) {
      await entries.set(id, serialize(session), expiry)
      markStored(id, session)
    } else if (!(await entries.replace(id, serialize(session), expiry))) {
      node.observer.event('sessionRefused', { name, reason: 'unknown' })
    }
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
      sessions.push(markStored(key, { ...JSON.parse(value), id: key }))
    return sessions
  }

  async function count(): Promise<number> {
    let total = 0
    for await (const _ of entries.list()) total += 1
    return total
  }

  class HoldfastStore extends loadPackage('express-session').Store {
    override createSession(
      ...[request, data]: Parameters<Store['createSession']>
    ): ReturnType<Store['createSession']> {
      // Applications also call this for data that was never stored.
      const id = storedIds.get(data)
      const session = super.createSession(request, data)
      return id === undefined ? session : markStored(id, session)
    }
    get(id: string, callback: Callback<SessionData | null>): void {
      const loading = read<SessionData>(id).then((session) => markStored(id, session))
      reply(callback, loading)
    }
    set(id: string, session: SessionData, callback?: Callback<void>): void {
      reply(callback, save(id, session))
    }
    override touch(id: string, session: SessionData, callback?: Callback<void>): void {
      reply(callback, touch(id, session))
    }
    destroy(id: string, callback?: Callback<void>): void {
      reply(callback, destroy(id))
    }
    override all(callback: Callback<SessionData[]>): void {
      reply(callback, readAll())
    }
    override length(callback: Callback<number>): void {
      reply(callback, count())
    }
    override clear(callback?: Callback<unknown>): void {
      reply(callback, entries.clear())
    }
  }
  return new HoldfastStore()
}
