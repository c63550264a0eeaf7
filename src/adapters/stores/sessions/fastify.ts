/**
 * A store for `@fastify/session`. From version 11.2 it creates a session with `set`, and changes it with `compareAndSet`.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  type Callback,
  type CookieSession,
  type SessionStoreOptions,
  sessionEntries,
} from './session-entries.ts'

export interface FastifySessionStore {
  /** Loads the session. */
  get<Session>(id: string, callback: Callback<Session | null>): void
  /** Saves the session. */
  set(id: string, session: CookieSession, callback: Callback<unknown>): void
  /** Fails with the code `ENOENT` if the session has ended or was regenerated. */
  compareAndSet(
    id: string,
    generation: string,
    session: CookieSession,
    callback: Callback<unknown>,
  ): void
  /** Deletes the session. */
  destroy(id: string, callback: Callback<unknown>): void
}

interface GenerationSession extends CookieSession {
  readonly __fastifySessionMetadata?: { readonly generation?: string }
}

/**
 * Creates a durable store for `@fastify/session` 11.2 or later. A late request cannot revive a session that was destroyed
 * or regenerated.
 *
 * @param name that of the underlying `store`.
 * @example
 * const pluginOptions = { store: fastifySessionStore(node, 'sessions'), secret: process.env.SESSION_SECRET }
 */
export function fastifySessionStore(
  node: HoldfastNode,
  name: string,
  options: SessionStoreOptions = {},
): FastifySessionStore {
  const entries = sessionEntries<GenerationSession>(node, name, options)
  const { reply } = entries
  const read = async (id: string) => (await entries.read(id))?.session ?? null

  async function replace(id: string, generation: string, session: CookieSession): Promise<boolean> {
    const text = entries.serialize(session)
    return entries.update(id, entries.untilMsOf(session), ({ session: stored }) =>
      (stored.__fastifySessionMetadata?.generation ?? id) === generation ? text : undefined,
    )
  }

  return {
    get: <Session>(id: string, callback: Callback<Session | null>) =>
      reply(callback, read(id) as Promise<Session | null>),
    set: (id, session, callback) => reply(callback, entries.create(id, session)),
    compareAndSet(id, generation, session, callback) {
      const done: Callback<boolean> = (error, isReplaced) =>
        callback(isReplaced === false ? new SessionEnded() : error)
      reply(done, replace(id, generation, session))
    },
    destroy: (id, callback) => reply(callback, entries.delete(id)),
  }
}

/** The library recognizes it by its code. */
class SessionEnded extends Error {
  override readonly message = 'the session has ended or was regenerated'
  readonly code = 'ENOENT'
  readonly outcome = 'not-applied'
}
