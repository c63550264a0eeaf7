/**
 * What the stores for express-session and `@fastify/session` share: options, the stored form, expiry and callbacks.
 *
 * An entry is the JSON `[expiry, id, session]` under a digest of the id, because keys are not encrypted and appear in errors.
 * It outlasts its expiry by a grace period, in which only a request that loaded the session in time can still save it.
 */

import { createHash } from 'node:crypto'
import { errorFields } from '../../../core/errors/describe-error.ts'
import { requireInteger, requireObject } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { encodeJson } from '../../../core/values/json/encode.ts'
import { restore } from '../../../core/values/json/restore.ts'
import { store } from '../../../features/stores/store/store.ts'
import { roundTtl } from '../ttl.ts'

export interface SessionStoreOptions {
  /**
   * How long an unused session is kept if its cookie has no expiry, 1_000 to 400 days.
   * @defaultValue 86_400_000 (one day)
   */
  readonly idleMs?: number
}

export interface CookieSession {
  readonly cookie?: {
    readonly expires?: Date | string | null | undefined
    readonly originalMaxAge?: number | null | undefined
  }
}

export type Callback<Result> = (error: unknown, result?: Result) => void

export interface SessionEntry<Session> {
  readonly id: string
  /** The wall-clock time at which the session expires. */
  readonly untilMs: number
  readonly session: Session
}

export interface SessionEntries<Session> {
  /** `undefined` if the session has ended or expired. */
  read(id: string): Promise<SessionEntry<Session> | undefined>
  list(): Promise<SessionEntry<Session>[]>
  create(id: string, session: Session): Promise<void>
  /** @returns `false` if the session has ended. */
  replace(id: string, session: Session): Promise<boolean>
  /**
   * Changes a session atomically.
   * @param untilMs the new expiry, or `undefined` to keep the stored one.
   * @param change returns the serialized session, or `undefined` to write nothing.
   * @returns whether it wrote.
   */
  update(
    id: string,
    untilMs: number | undefined,
    change: (stored: SessionEntry<Session>) => string | undefined,
  ): Promise<boolean>
  delete(id: string): Promise<void>
  clear(): Promise<void>
  serialize(session: Session): string
  /** When a session expires if it is saved now. */
  untilMsOf(session: Session): number
  /** Passes the outcome to the callback. A failure is also logged, because the response has often been sent by then. */
  reply<Result>(callback: Callback<Result> | undefined, call: Promise<Result>): void
}

/** `NaN` if the cookie has no expiry. */
export const cookieExpiryMs = ({ cookie }: CookieSession): number =>
  new Date(cookie?.expires || Number.NaN).getTime()

const graceMs = 600_000
const prefix = 'session:'
const digestOf = (text: string): string => createHash('sha256').update(text).digest('base64url')
const keyOf = (id: string): string => prefix + digestOf(String(id))
/** UTF-8 turns each lone surrogate into U+FFFD, so ids with either can have the same digest. */
const sharesDigest = (id: string): boolean => /[\p{Surrogate}\uFFFD]/u.test(id)
/** JSON escapes lone surrogates. No digest begins with `=`. */
const exactKeyOf = (id: string): string => `${prefix}=${digestOf(JSON.stringify(id))}`
const encode = (id: string, untilMs: number, sessionText: string): string =>
  `[${untilMs},${JSON.stringify(id)},${sessionText}]`
/** Ends an `update` without a write. */
const unchanged = new Error('the session is left unchanged')

const dayMs = 86_400_000
const names = optionNames<SessionStoreOptions>({ idleMs: true }, { ttl: 'idleMs', ttlMs: 'idleMs' })

export function sessionEntries<Session extends CookieSession>(
  node: HoldfastNode,
  name: string,
  options: SessionStoreOptions,
): SessionEntries<Session> {
  const entries = store<string>(node, name)
  const subject = `the session store "${name}"`
  requireObject(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  const { idleMs = dayMs } = options
  requireInteger(`idleMs of ${subject}`, idleMs, 1_000, 400 * dayMs)
  const nowMs = (): number => node.runtime.clock.wallMs()
  const ttlOf = (untilMs: number) => ({ ttlMs: roundTtl(Math.max(0, untilMs - nowMs()) + graceMs) })

  function decode(text: string): SessionEntry<Session> {
    const [untilMs, id, json, types] = JSON.parse(text)
    return { id, untilMs, session: restore(json, types) as Session }
  }

  /** The last members of an entry: the session's JSON, and its annotations if it has any. */
  function serialize(session: Session): string {
    const { text = 'null', types } = encodeJson(`a session of ${subject}`, session) ?? {}
    return types === undefined ? text : `${text},${JSON.stringify(types)}`
  }

  function untilMsOf(session: Session): number {
    const expiryMs = cookieExpiryMs(session)
    return Number.isNaN(expiryMs) ? nowMs() + idleMs : expiryMs
  }

  /** Calls `use` at once for an ordinary id, so that its writes keep the order of the calls. */
  async function withKey<Result>(
    id: string,
    use: (key: string) => Promise<Result>,
  ): Promise<Result> {
    if (!sharesDigest(id)) return use(keyOf(id))
    // Releases up to 0.6 stored it under the shared digest, where it stays until it ends.
    const text = await entries.get(keyOf(id))
    return use(text !== undefined && decode(text).id === id ? keyOf(id) : exactKeyOf(id))
  }

  async function write<Result>(
    id: string,
    session: Session,
    put: (key: string, text: string, ttl: { ttlMs: number }) => Promise<Result>,
  ): Promise<Result> {
    const untilMs = untilMsOf(session)
    const text = encode(id, untilMs, serialize(session))
    return withKey(id, (key) => put(key, text, ttlOf(untilMs)))
  }

  return {
    serialize,
    untilMsOf,
    async read(id) {
      const text = await withKey(id, (key) => entries.get(key))
      const entry = text === undefined ? undefined : decode(text)
      return entry && entry.untilMs > nowMs() ? entry : undefined
    },
    async list() {
      const all: SessionEntry<Session>[] = []
      for await (const { value } of entries.list({ prefix })) all.push(decode(value))
      return all.filter(({ untilMs }) => untilMs > nowMs())
    },
    create: (id, session) => write(id, session, entries.set),
    replace: (id, session) => write(id, session, entries.replace),
    async update(id, untilMs, change) {
      function apply(text: string | undefined): string {
        if (text === undefined) throw unchanged
        const stored = decode(text)
        const next = change(stored)
        if (next === undefined) throw unchanged
        return encode(id, untilMs ?? stored.untilMs, next)
      }
      try {
        const ttl = untilMs === undefined ? {} : ttlOf(untilMs)
        await withKey(id, (key) => entries.update(key, apply, ttl))
        return true
      } catch (error) {
        if (error === unchanged) return false
        throw error
      }
    },
    delete: async (id) => void (await withKey(id, (key) => entries.delete(key))),
    clear: () => entries.clear({ prefix }),
    reply(callback, call) {
      call.then(
        (result) => callback?.(null, result),
        (error: unknown) => {
          node.observer.event('sessionStoreFailed', { name, ...errorFields(error) })
          callback?.(error)
        },
      )
    },
  }
}
