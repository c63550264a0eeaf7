/**
 * What the stores for express-session and `@fastify/session` share: options, expiry and callbacks.
 */
import { store } from '../../../data/store/store.ts'
import type { Store } from '../../../data/store/types.ts'
import { errorFields } from '../../../errors/describe-error.ts'
import { InvalidArgumentError } from '../../../errors.ts'
import { requireInteger, requireObject } from '../../../ports/arguments.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../../ports/options/option-names.ts'
import { roundTtl } from '../ttl.ts'

export interface SessionStoreOptions {
  /**
   * How long an unused session is kept if its cookie has no expiry, 1_000 to 400 days.
   * @defaultValue 86_400_000 (one day)
   */
  readonly idleMs?: number
}

export interface CookieSession {
  readonly cookie?: { readonly expires?: Date | string | null | undefined }
}

export type Callback<Result> = (error: unknown, result?: Result) => void

export interface SessionEntries {
  /** The JSON text of each session, by its id. */
  readonly entries: Store<string>
  read<Session>(id: string): Promise<Session | null>
  serialize(session: CookieSession): string
  /** The time that the session's cookie has left. It is 0 or less after its expiry. */
  ttlMsOf(session: CookieSession): number
  /** Passes the outcome to the callback. A failure is also logged, because the response has often been sent by then. */
  reply<Result>(callback: Callback<Result> | undefined, call: Promise<Result>): void
}

const dayMs = 86_400_000
const names = optionNames<SessionStoreOptions>({ idleMs: true }, { ttl: 'idleMs', ttlMs: 'idleMs' })

export function sessionEntries(
  node: HoldfastNode,
  name: string,
  options: SessionStoreOptions,
): SessionEntries {
  const entries = store<string>(node, name)
  const subject = `the session store "${name}"`
  requireObject(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  const { idleMs = dayMs } = options
  requireInteger(`idleMs of ${subject}`, idleMs, 1_000, 400 * dayMs)
  return {
    entries,
    read: async (id) => JSON.parse((await entries.get(id)) ?? 'null'),
    serialize(session) {
      try {
        return JSON.stringify(session)
      } catch (cause) {
        throw new InvalidArgumentError(`a session of ${subject} is not a JSON value`, { cause })
      }
    },
    ttlMsOf({ cookie }) {
      const leftMs = new Date(cookie?.expires || Number.NaN).getTime() - node.runtime.clock.wallMs()
      return Number.isNaN(leftMs) ? idleMs : roundTtl(leftMs)
    },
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
