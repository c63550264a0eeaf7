/**
 * A store for express-session. That library saves new and existing sessions with the same call, so the store remembers
 * which session objects it has loaded or saved, and only replaces those.
 *
 * Each request holds its own copy of the cookie's expiry, which concurrent requests make stale. A stale expiry must neither
 * shorten nor end the stored session. So the store also remembers the expiry as it was loaded, and compares:
 *
 *   unchanged, or extended long ago   `save` writes the data and keeps the stored expiry
 *   extended just now, or changed     `save` writes both, or deletes the session if that expiry has passed
 *
 * `touch` writes only the expiry.
 */
import type { SessionData, Store } from 'express-session'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { loadPackage } from '../packages.ts'
import {
  type Callback,
  cookieExpiryMs,
  type SessionEntry,
  type SessionStoreOptions,
  sessionEntries,
} from './session-entries.ts'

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

/** A session as the request last loaded or saved it. */
interface Loaded {
  /** When the stored entry expires. */
  readonly untilMs: number
  /** The cookie's `expires`, or `NaN`. */
  readonly expiryMs: number
  readonly maxAgeMs: number
}

/** `touch` adds a hundredth of the lifetime, up to this, so that the next requests need not write. */
const slackMsMax = 60_000
/** The library derives `expires` and `originalMaxAge` from different readings of the clock, so they drift by milliseconds. */
const driftMsMax = 1_000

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
  const entries = sessionEntries<SessionData>(node, name, options)
  const nowMs = (): number => node.runtime.clock.wallMs()
  /** The id under which a session is stored. Its cookie is a key too, because a copy of the session shares it. */
  const storedIds = new WeakMap<object, string>()
  const loadedCookies = new WeakMap<object, Loaded>()
  const isStored = (id: string, session: SessionData): boolean =>
    storedIds.get(session) === id || storedIds.get(session.cookie) === id
  const loadedOf = (id: string, session: SessionData): Loaded | undefined =>
    isStored(id, session) ? loadedCookies.get(session.cookie) : undefined

  function markStored(id: string, session: SessionData): void {
    storedIds.set(session, id).set(session.cookie ?? session, id)
  }

  function markLoaded({ id, untilMs, session }: SessionEntry<SessionData>): SessionData {
    markStored(id, session)
    const loaded = { untilMs, expiryMs: cookieExpiryMs(session), maxAgeMs: maxAgeMsOf(session) }
    if (session.cookie) loadedCookies.set(session.cookie, loaded)
    return session
  }

  /** `util.promisify` warns of a function that returns a promise although it got a callback. */
  function respond<Result>(callback: Callback<Result> | undefined, call: Promise<Result>) {
    entries.reply(callback, call)
    return callback ? undefined : call
  }

  /**
   * Whether the request extended the cookie some time ago, and has not changed it otherwise. The library does that when it sends
   * the headers, and a stream or WebSocket saves much later. Other requests may have extended the session since.
   */
  function hasStaleExpiry(id: string, session: SessionData): boolean {
    const loaded = loadedOf(id, session)
    if (loaded === undefined || !hasMaxAge(session, loaded.maxAgeMs)) return false
    const expiryMs = cookieExpiryMs(session)
    const isExtended = loaded.maxAgeMs > 0 && expiryMs > loaded.expiryMs - driftMsMax
    return isExtended && expiryMs - loaded.maxAgeMs < nowMs() - driftMsMax
  }

  async function save(id: string, session: SessionData): Promise<void> {
    // Another request may have extended the session since, so an expiry that is still as loaded may be out of date.
    const isAsLoaded = loadedOf(id, session)?.expiryMs === cookieExpiryMs(session)
    const keepsExpiry = isAsLoaded || hasStaleExpiry(id, session)
    const untilMs = entries.untilMsOf(session)
    if (!keepsExpiry && untilMs <= nowMs()) return entries.delete(id)
    if (!isStored(id, session)) await entries.create(id, session)
    else {
      const isAlive = await (keepsExpiry ? saveData(id, session) : entries.replace(id, session))
      if (!isAlive) return node.observer.event('sessionRefused', { name, reason: 'unknown' })
    }
    if (!keepsExpiry) markLoaded({ id, untilMs, session })
    else if (!isAsLoaded) await touch(id, session)
  }

  function saveData(id: string, session: SessionData): Promise<boolean> {
    const text = entries.serialize(session)
    return entries.update(id, undefined, () => text)
  }

  /** Stores the cookie but no data. A request that has not changed `maxAge` never undoes another's change of it. */
  async function touch(id: string, session: SessionData): Promise<void> {
    const untilMs = entries.untilMsOf(session)
    if (untilMs <= nowMs()) return hasStaleExpiry(id, session) ? undefined : entries.delete(id)
    const loaded = loadedOf(id, session)
    const onlyExtends = loaded !== undefined && hasMaxAge(session, loaded.maxAgeMs)
    if (onlyExtends && untilMs <= loaded.untilMs) return
    const slackMs = Math.min(slackMsMax, Math.floor((untilMs - nowMs()) / 100))
    await entries.update(id, untilMs + slackMs, (stored) => {
      if (!isStored(id, session) && stored.untilMs <= nowMs()) return undefined
      if (onlyExtends && !hasMaxAge(stored.session, loaded.maxAgeMs)) return undefined
      if (onlyExtends && untilMs <= stored.untilMs) return undefined
      return entries.serialize({ ...stored.session, cookie: session.cookie })
    })
  }

  async function readAll(): Promise<SessionData[]> {
    return (await entries.list()).map((entry) => Object.assign(markLoaded(entry), { id: entry.id }))
  }

  const readIds = async (): Promise<string[]> => (await entries.list()).map(({ id }) => id)

  class HoldfastStore extends loadPackage('express-session').Store {
    override createSession(
      ...[request, data]: Parameters<Store['createSession']>
    ): ReturnType<Store['createSession']> {
      // Applications also call this for data that was never stored.
      const id = storedIds.get(data)
      const loaded = loadedCookies.get(data.cookie)
      const session = super.createSession(request, data)
      if (id !== undefined) markStored(id, session)
      if (loaded !== undefined) loadedCookies.set(session.cookie, loaded)
      return session
    }
    get(id: string, callback?: Callback<SessionData | null>) {
      const loading = entries.read(id).then((entry) => (entry ? markLoaded(entry) : null))
      return respond(callback, loading)
    }
    set(id: string, session: SessionData, callback?: Callback<void>) {
      return respond(callback, save(id, session))
    }
    override touch(id: string, session: SessionData, callback?: Callback<void>) {
      return respond(callback, touch(id, session))
    }
    destroy(id: string, callback?: Callback<void>) {
      return respond(callback, entries.delete(id))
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

const maxAgeMsOf = ({ cookie }: SessionData): number => cookie?.originalMaxAge ?? 0

const hasMaxAge = (session: SessionData, maxAgeMs: number): boolean =>
  Math.abs(maxAgeMsOf(session) - maxAgeMs) < driftMsMax
