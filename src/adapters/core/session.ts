/**
 * Session cookies: reads the session of a request, and sends a cookie when its id changes. Each change is stored
 * when the handler asks for it. Nothing is saved at the end of a request, so a slow one overwrites nothing.
 */

import {
  CancelledError,
  HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
} from '../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireOneOf,
  requireOptions,
  shownValue,
} from '../../core/options/arguments.ts'
import { optionNames } from '../../core/options/option-names.ts'
import {
  forbiddenOrigin,
  isForged,
  requireOrigins,
} from '../../features/services/access/cross-site.ts'
import { cookieValue } from '../../features/services/http/cookies.ts'
import type { Session, Sessions } from '../../features/stores/sessions/sessions.ts'
import { repeatRenewal } from '../../features/stores/sessions/types.ts'
import { jsonReply, type Step } from './exchange.ts'
import { checkMiddlewareOptions } from './middleware-options.ts'
import type { RequestSession } from './request-session.ts'

export interface SessionCookieOptions {
  /**
   * The cookie's name: 1 to 100 letters, digits, dots, dashes and underscores.
   * @defaultValue `__Host-` and the name of the sessions
   */
  readonly cookie?: string
  /**
   * `false` allows the cookie over plain HTTP, and drops `__Host-` from the default name.
   * @defaultValue true
   */
  readonly secure?: boolean
  /**
   * The cookie's `SameSite` attribute. `None` needs `secure`.
   * @defaultValue 'Lax'
   */
  readonly sameSite?: 'Strict' | 'Lax' | 'None'
  /**
   * Other origins whose pages may send writing requests; the rest get 403. `'*'` turns this CSRF check off.
   * @defaultValue []
   */
  readonly origins?: readonly string[]
}

const names = optionNames<SessionCookieOptions>(
  { cookie: true, secure: true, sameSite: true, origins: true },
  { name: 'cookie', cookieName: 'cookie' },
)

/** @param isChecked whether the caller has already checked the option names, which include its own. */
export function sessionStep<Data>(
  sessions: Sessions<Data>,
  options?: SessionCookieOptions,
  { isChecked = false }: { readonly isChecked?: boolean } = {},
): Step {
  if (!isChecked) checkMiddlewareOptions('withSession', options, names)
  requireFunction('renew of the sessions', sessions?.renew)
  const { name, attributes } = resolveCookie(sessions.name, options)
  requireOrigins('withSession', options?.origins)
  return async (exchange) => {
    // SameSite stops neither a sibling subdomain nor a forged login.
    if (isForged(exchange, exchange.header('host'), options?.origins)) {
      return exchange.respond(jsonReply(forbiddenOrigin))
    }
    let id = cookieValue(exchange.header('cookie'), name)
    const isOpen = (): boolean => !exchange.state.hasResponded && !exchange.headersSent()
    const session = await openRequestSession(sessions, id, {
      isOpen,
      setCookie(next) {
        if (!isOpen()) return
        const seconds = next === undefined ? 0 : Math.ceil(sessions.ageMaxMs / 1_000)
        exchange.setCookie(`${name}=${next ?? ''}; Max-Age=${seconds}; ${attributes}`)
        id = next ?? id
        exchange.state.hasNewSessionId = next !== undefined
      },
    })
    exchange.state.session = session as RequestSession<unknown>
    exchange.state.identifySession = async () => id && ((await sessions.identify?.(id)) ?? id)
    return exchange.proceed()
  }
}

function resolveCookie(
  sessions: string,
  options?: SessionCookieOptions,
): { name: string; attributes: string } {
  requireOptions('options of withSession', options)
  const { secure = true, sameSite = 'Lax' } = options ?? {}
  requireBoolean('secure', secure)
  requireOneOf('sameSite', sameSite, secure ? ['Strict', 'Lax', 'None'] : ['Strict', 'Lax'])
  const { cookie: name = secure ? `__Host-${sessions}` : sessions } = options ?? {}
  if (typeof name !== 'string' || !/^[\w.-]{1,100}$/.test(name)) {
    throw new InvalidArgumentError(
      `cookie is ${shownValue(name)}; expected 1 to 100 letters, digits, dots, dashes and underscores`,
    )
  }
  return { name, attributes: `Path=/; HttpOnly; SameSite=${sameSite}${secure ? '; Secure' : ''}` }
}

const unauthorized = (code: string, message: string, cause?: unknown): HoldfastError =>
  new HoldfastError(code, 'not-applied', message, { cause })

interface CookieResponse {
  /** Whether a cookie can still be sent. */
  isOpen(): boolean
  setCookie(id: string | undefined): void
}

/** A refused cookie is not cleared: a parallel login may have replaced it in the browser. */
async function openRequestSession<Data>(
  sessions: Sessions<Data>,
  sent: string | undefined,
  { isOpen, setCookie }: CookieResponse,
): Promise<RequestSession<Data>> {
  let id = sent
  let current: Session<Data> | undefined
  let error: HoldfastError | undefined
  let lastChange: Promise<unknown> = Promise.resolve()

  /** A change needs the id that the one before it has left. */
  function inOrder<Result>(change: () => Promise<Result>): Promise<Result> {
    const result = lastChange.then(change)
    lastChange = result.catch(() => {}) // its caller gets the error
    return result
  }

  /** The client would never learn the new id, and so lose its session. */
  function requireOpenResponse(method: string): void {
    if (isOpen()) return
    throw new CancelledError(
      `session.${method}() cannot send a new cookie, because the response has begun or its deadline has passed`,
    )
  }

  function adopt(next: Session<Data> | undefined): Data {
    current = next
    if (next === undefined)
      throw unauthorized('session-ended', 'The session ended during the request.')
    if (next.id !== id) setCookie(next.id)
    id = next.id
    error = undefined
    return next.data
  }

  function requireSession(): Session<Data> {
    if (current !== undefined) return current
    if (id === undefined) throw unauthorized('session-missing', 'The request has no session.')
    if (error === undefined)
      throw unauthorized('session-refused', 'The session has ended, or its cookie was changed.')
    if (error.code !== 'schema-mismatch') throw error
    throw unauthorized('session-unreadable', 'The session no longer matches its schema.', error)
  }

  try {
    const session = id === undefined ? undefined : await sessions.get(id)
    if (session !== undefined) adopt(session)
  } catch (failure) {
    if (!isHoldfastError(failure)) throw failure
    error = failure
  }

  return {
    get data() {
      return current?.data
    },
    get owner() {
      return current?.owner
    },
    get error() {
      return error
    },
    require: () => requireSession().data,
    create: (data) =>
      inOrder(async () => {
        requireOpenResponse('create')
        const next = await sessions.create(data)
        if (id !== undefined && error?.code !== 'corrupt-data') await sessions.delete(id)
        return adopt(next)
      }),
    update: (change) =>
      inOrder(async () => adopt(await sessions.update(requireSession().id, change))),
    renew: (change) =>
      inOrder(async () => {
        requireOpenResponse('renew')
        const old = requireSession().id
        const next = await sessions.renew(old, change)
        return adopt(
          next ?? (change && (await Reflect.get(sessions, repeatRenewal)?.(old, change))),
        )
      }),
    delete: () =>
      inOrder(async () => {
        if (id === undefined) return
        await sessions.delete(id)
        setCookie(undefined)
        id = undefined
        current = undefined
      }),
  }
}
