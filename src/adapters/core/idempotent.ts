/**
 * Implements the `Idempotency-Key` header (draft-ietf-httpapi-idempotency-key-header). The response is stored before it is
 * sent, and a retry gets the same status, headers and body without running the handler.
 *
 * After a server error or a crash, the handler runs again with the same `requestId`.
 */

import { isHoldfastError, OutcomeUnknownError } from '../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireOptions,
  requireText,
} from '../../core/options/arguments.ts'
import { optionNames } from '../../core/options/option-names.ts'
import { anySignal } from '../../core/runtime/lifecycle/shared-signal.ts'
import type { Codec } from '../../core/values/codec.ts'
import { depthMax } from '../../core/values/nesting.ts'
import { problem } from '../../features/services/http/problem.ts'
import {
  type FindUnscoped,
  findUnscoped,
  hasId,
  type Idempotency,
  type IdempotentRunOptions,
  misuseContext,
  requestScope,
} from '../../features/transactions/idempotency/idempotency.ts'
import {
  addSignal,
  bodyBytesMax,
  type Exchange,
  jsonReply,
  type Reply,
  raceTimeout,
  type Step,
  safeMethods,
} from './exchange.ts'
import {
  type Attempt,
  type Run,
  type StoredReply,
  storedLengthMax,
  withKeyGuard,
} from './key-guard.ts'
import { digest, isReused, type KeyScope, keyUser, storedId, unownedScope } from './key-scope.ts'
import { checkMiddlewareOptions } from './middleware-options.ts'

export interface IdempotentOptions<Request> {
  /**
   * Returns the user or tenant of a request, 1 to 1_000 characters. Each owner has its own keys. Without an owner the
   * keys belong to the request's user, guest session, token or cookies, so a retry with a new token may run again.
   * @defaultValue the owner of the session
   */
  readonly owner?: (request: Request) => string
  /**
   * How long a handler may take to respond. Then its signal aborts, the client gets 504 and the key is released. 1 to
   * 86_400_000.
   * @defaultValue 300_000
   */
  readonly holdMaxMs?: number
}

const names = optionNames<IdempotentOptions<unknown>>(
  { owner: true, holdMaxMs: true },
  { scope: 'owner', timeoutMs: 'holdMaxMs' },
)
/** Like server errors, these say nothing final about the request. */
const transientStatuses = new Set([401, 403, 408, 425, 429])
const unstoredHeaders = /^(set-cookie|date|connection|keep-alive|ratelimit.*)$/

const invalidReply = (status: number, code: string, detail: string): Reply =>
  jsonReply(problem(status, code, 'invalid', detail))

export function idempotentStep<Request>(
  idempotency: Idempotency | Idempotency<Codec>,
  options?: IdempotentOptions<Request>,
): Step<Request> {
  requireFunction('run of the idempotency', idempotency?.run)
  requireOptions('options of idempotent', options)
  checkMiddlewareOptions('idempotent', options, names, Reflect.get(idempotency, misuseContext))
  const { owner: getOwner, holdMaxMs = 300_000 } = options ?? {}
  if (getOwner !== undefined) requireFunction('owner', getOwner)
  requireInteger('holdMaxMs', holdMaxMs, 1, 86_400_000)

  /** A key that the session used as a guest stays the guest's, or its retry after a login would run again. */
  async function sessionOwner(exchange: Exchange, key: string): Promise<string | undefined> {
    const owner = exchange.state.session?.owner
    if (owner === undefined) return undefined
    const { id } = await unownedScope(exchange, key)
    return (await Reflect.get(idempotency, hasId)?.(id)) ? undefined : owner
  }

  async function replyTo(exchange: Exchange<Request>): Promise<Reply> {
    const { state } = exchange
    const key = exchange.header('idempotency-key')?.replace(/^"(.*)"$/, '$1') ?? ''
    if (!/^[ -~]{1,255}$/.test(key)) {
      return invalidReply(
        400,
        'invalid-argument',
        'Expected an Idempotency-Key of 1 to 255 ASCII characters.',
      )
    }
    // The boundary of a multipart body changes with each repeat, and parsers keep its files elsewhere.
    const isMultipart = /^multipart\//i.test(exchange.header('content-type') ?? '')
    const body = isMultipart ? 'not-parsed' : await exchange.body()
    if (body === 'too-large') {
      return invalidReply(
        413,
        'invalid-argument',
        `Expected a body of at most ${bodyBytesMax} bytes.`,
      )
    }
    if (body === 'too-deep') {
      return invalidReply(
        400,
        'invalid-argument',
        `Expected a body that is nested at most ${depthMax} levels deep. Nothing was done.`,
      )
    }
    if (body === 'not-parsed') {
      return invalidReply(
        415,
        'invalid-argument',
        'Expected a body that this route parses, and not multipart.',
      )
    }
    // A repeat whose session cannot be read must not run again as that of a guest.
    if (getOwner === undefined && state.session?.error !== undefined) state.session.require()
    const { id, run, user, isAnonymous } = await locate(exchange, key, body)
    // A client that authenticates with a header has no session that another request could change.
    const hasCookieLogin = state.session !== undefined || !exchange.header('authorization')
    const request = [exchange.method, exchange.target, digest(body)]
    const handled: Handled = {}
    const isUnauthorized = (): boolean => [401, 403].includes(handled.reply?.status ?? 0)
    const guardedRequest = { key, request, user, isAnonymous, isUnauthorized }
    const guarded =
      getOwner === undefined && hasCookieLogin
        ? withKeyGuard(run, idempotency as Idempotency, guardedRequest)
        : run
    const reply = await runOnce(exchange, guarded, id, holdMaxMs, handled)
    if (getOwner === undefined && state.isCaptured && state.hasNewSessionId && isFinal(reply)) {
      // The handler has created a session, as a sign-up does, and a repeat will come with its cookie.
      try {
        const next = await locate(exchange, key, body)
        if (next.id !== id) await next.run(next.id, async () => toStoredReply(reply))
      } catch (error) {
        // As in `runOnce`, the client must still learn that the work was done.
        if (!isHoldfastError(error)) throw error
      }
    }
    return reply
  }

  /** Finds the id of the key for the request's current caller. */
  async function locate(
    exchange: Exchange<Request>,
    key: string,
    body: Uint8Array,
  ): Promise<Omit<KeyScope, 'proof'> & { readonly run: Run }> {
    const owner =
      getOwner === undefined ? await sessionOwner(exchange, key) : getOwner(exchange.request)
    if (getOwner !== undefined) requireText('owner of the request', owner as string, 1_000)
    const caller = owner ?? exchange.header('authorization') ?? ''
    const unscopedId = storedId(owner, key)
    const scope = owner === undefined ? await unownedScope(exchange, key) : undefined
    const id = scope?.id ?? unscopedId
    const request = [exchange.method, exchange.target, caller, digest(body)]
    const options = { [requestScope]: scope?.proof } as IdempotentRunOptions
    const run: Run = (id, work) => (idempotency as Idempotency).run(id, request, work, options)
    const { user, isAnonymous } = scope ?? { user: keyUser({ owner }), isAnonymous: false }
    if (id === unscopedId) return { id, user, isAnonymous, run }

    const find: FindUnscoped | undefined = Reflect.get(idempotency, findUnscoped)
    const runAfterUnscoped: Run = async (id, work) => {
      const found = await find?.(unscopedId, request, scope?.proof)
      if (found === undefined) return run(id, work)
      if ('response' in found) return run(id, async () => found.response as StoredReply)
      // The handler must get the `requestId` that it had.
      return run(id, ({ signal, attempt }) =>
        work({ signal, attempt: attempt + found.failedAttempts, requestId: unscopedId }),
      )
    }
    return { id, user, isAnonymous, run: runAfterUnscoped }
  }

  return async (exchange) => {
    if (safeMethods.has(exchange.method) || exchange.state.isCaptured) return exchange.proceed()
    exchange.respond(await replyTo(exchange))
  }
}

const isFinal = (reply: Reply): boolean =>
  reply === tooLarge || (reply.status < 500 && !transientStatuses.has(reply.status))

/** The handler's response, once it has run. */
interface Handled {
  reply?: Reply
}

async function runOnce(
  exchange: Exchange,
  run: Run,
  id: string,
  holdMaxMs: number,
  handled: Handled,
): Promise<Reply> {
  async function work({ signal, attempt, requestId = id }: Attempt): Promise<StoredReply> {
    exchange.state.isRetry = attempt > 1
    exchange.state.requestId = requestId
    if (exchange.state.hasResponded) throw new OutcomeUnknownError('the deadline has passed')
    // An attempt that lost its key may get it back. The handler does not run again for that.
    handled.reply ??= await captureReply(exchange, signal, holdMaxMs)
    if (isFinal(handled.reply)) return toStoredReply(handled.reply)
    throw new OutcomeUnknownError(`the handler answered ${handled.reply.status}`)
  }
  try {
    const result = await run(id, work)
    if (result.status === 'in-progress') return inProgress
    if (result.status === 'other-caller') return otherCaller
    if (result.status === 'executed' && handled.reply !== undefined) return handled.reply
    const { status, headers, body } = result.response
    const marked = { ...headers, 'idempotent-replayed': 'true' }
    return { status, headers: marked, body: Buffer.from(body, 'base64') }
  } catch (error) {
    // Once the handler has run, the store's `not-applied` would misdescribe the request.
    if (handled.reply !== undefined) return handled.reply
    if (!isReused(error)) throw error
    return invalidReply(
      422,
      'id-reused',
      'This Idempotency-Key was already used for a different request.',
    )
  }
}

const busy = problem(409, 'in-progress', 'unknown', 'A request with this key is still in progress.')
const inProgress = jsonReply({ ...busy, headers: { ...busy.headers, 'retry-after': '1' } })
const otherCaller = jsonReply(
  problem(
    422,
    'id-reused',
    'unknown',
    'This request was already sent with this Idempotency-Key, in another session. Use a random UUID as the key of each new request.',
  ),
)
const tooLarge = jsonReply(
  problem(
    500,
    'response-not-kept',
    'unknown',
    'The request was handled, but its response was too large to keep.',
  ),
)

async function captureReply(
  exchange: Exchange,
  lost: AbortSignal,
  holdMaxMs: number,
): Promise<Reply> {
  const timeout = new AbortController()
  addSignal(exchange.state, anySignal([lost, timeout.signal]))
  exchange.state.isCaptured = true
  const reply = await raceTimeout(holdMaxMs, exchange.capture())
  if (reply !== 'timeout') return reply === 'too-large' ? tooLarge : reply
  timeout.abort(new OutcomeUnknownError(`no response within ${holdMaxMs} ms`))
  return jsonReply(problem(504, 'deadline-exceeded', 'unknown'))
}

function toStoredReply({ status, headers, body }: Reply): StoredReply {
  if (body.length > storedLengthMax) return toStoredReply(tooLarge)
  const kept = Object.entries(headers).filter(([name]) => !unstoredHeaders.test(name))
  const reply = {
    status,
    headers: Object.fromEntries(kept),
    body: Buffer.from(body).toString('base64'),
  }
  return JSON.stringify(reply).length <= storedLengthMax ? reply : toStoredReply(tooLarge)
}
