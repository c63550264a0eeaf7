/**
 * Implements the `Idempotency-Key` header (draft-ietf-httpapi-idempotency-key-header). The response is stored before it is
 * sent, and a retry gets the same status, headers and body without running the handler.
 *
 * A server error is stored too, because the handler may have had an effect. After a crash, it runs again with the same `requestId`.
 *
 * `replyTo` takes a request through these steps:
 *
 * 1. It validates the key and the body.
 * 2. `locate` derives the id of the stored response from the key and the caller (`key-scope.ts`), so that callers cannot read
 *    each other's responses.
 * 3. A caller that is known by a cookie can change between a request and its retry, so `key-guard.ts` wraps the run.
 * 4. `runOnce` replays the stored response, or runs the handler and stores its response.
 */

import {
  InvalidArgumentError,
  isHoldfastError,
  KeyReusedError,
  OutcomeUnknownError,
} from '../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireOptions,
  requireText,
} from '../../core/options/arguments.ts'
import { optionNames } from '../../core/options/option-names.ts'
import type { Joined, Transaction } from '../../core/ports/transaction.ts'
import { anySignal } from '../../core/runtime/lifecycle/shared-signal.ts'
import type { Codec } from '../../core/values/codec.ts'
import { jsonForOthers } from '../../core/values/json/encode.ts'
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
  type KeepOptions,
  type Reply,
  type RequestValues,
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
   * keys belong to the request's user, guest session, token or cookies, so a retry with a new token gets 422.
   * @defaultValue the owner of the session
   */
  readonly owner?: (request: Request) => string
  /**
   * How long a handler may take to respond. Then its signal aborts and the client gets 504. 1 to 86_400_000.
   * @defaultValue 300_000
   */
  readonly holdMaxMs?: number
  /**
   * Lets a retry run the handler again after a 5xx response, instead of replaying that. Set it if all effects of the handler
   * commit together at its end, or are idempotent by `requestId`.
   * @defaultValue false
   */
  readonly rerunAfterError?: boolean
}

const names = optionNames<IdempotentOptions<unknown>>(
  { owner: true, holdMaxMs: true, rerunAfterError: true },
  { scope: 'owner', timeoutMs: 'holdMaxMs' },
)
/** These say that the request was turned away for now. */
const transientStatuses = new Set([401, 403, 408, 425, 429, 503])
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
  const { owner: getOwner, holdMaxMs = 300_000, rerunAfterError = false } = options ?? {}
  if (getOwner !== undefined) requireFunction('owner', getOwner)
  requireInteger('holdMaxMs', holdMaxMs, 1, 86_400_000)
  requireBoolean('rerunAfterError', rerunAfterError)
  const isFinal = (reply: Reply): boolean => isFinalReply(reply, rerunAfterError)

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
    if (typeof body === 'string') return refuseBody(body)

    // A repeat whose session cannot be read must not run again as that of a guest.
    if (getOwner === undefined && state.session?.error !== undefined) state.session.require()
    const { id, run, user, isAnonymous, sender } = await locate(exchange, key, body)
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
    const reply = await runOnce(exchange, guarded, { id, sender, holdMaxMs, isFinal }, handled)
    const hasNewCaller = getOwner === undefined && state.isCaptured && state.hasNewSessionId
    if (!hasNewCaller || !isFinal(reply)) return reply
    // The handler has created a session, as a sign-up does. A retry will come with its cookie, and must find the response too.
    try {
      const next = await locate(exchange, key, body)
      if (next.id !== id) await next.run(next.id, async () => toStoredReply(reply, next.sender))
    } catch (error) {
      // As in `runOnce`, the client must still learn that the work was done.
      if (!isHoldfastError(error)) throw error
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
    const sender = scope?.sender
    if (id === unscopedId) return { id, user, isAnonymous, sender, run }

    // The request may have begun under the id without a scope. Its stored response, or its count of attempts, then carries
    // over.
    const find: FindUnscoped | undefined = Reflect.get(idempotency, findUnscoped)
    const runAfterUnscoped: Run = async (id, work) => {
      const found = await find?.(unscopedId, request, scope?.proof)
      if (found === undefined) return run(id, work)
      if ('response' in found) return run(id, async () => found.response as StoredReply)
      // The handler must get the `requestId` that it had.
      return run(id, ({ signal, attempt, keep }) =>
        work({ signal, keep, attempt: attempt + found.failedAttempts, requestId: unscopedId }),
      )
    }
    return { id, user, isAnonymous, sender, run: runAfterUnscoped }
  }

  return async (exchange) => {
    if (safeMethods.has(exchange.method) || exchange.state.isCaptured) return exchange.proceed()
    exchange.respond(await replyTo(exchange))
  }
}

function refuseBody(reason: 'too-large' | 'too-deep' | 'not-parsed'): Reply {
  const code = 'invalid-argument'
  if (reason === 'too-large')
    return invalidReply(413, code, `Expected a body of at most ${bodyBytesMax} bytes.`)
  if (reason === 'not-parsed')
    return invalidReply(415, code, 'Expected a body that this route parses, and not multipart.')
  const detail = `Expected a body that is nested at most ${depthMax} levels deep. Nothing was done.`
  return invalidReply(400, code, detail)
}

/** Whether retries get this response, instead of running the handler. */
function isFinalReply(reply: Reply, rerunAfterError: boolean): boolean {
  if (reply === tooLarge) return true
  if (transientStatuses.has(reply.status)) return false
  return reply.status < 500 || !(rerunAfterError || hadNoEffect(reply))
}

/** `problems` says so only of the errors of our own middleware. */
function hadNoEffect({ headers, body }: Reply): boolean {
  if (!String(headers['content-type']).startsWith('application/problem+json')) return false
  return /"outcome":"(?:not-applied|invalid)"\}$/.test(Buffer.from(body).toString())
}

interface KeyedRequest {
  readonly id: string
  readonly sender: string | undefined
  readonly holdMaxMs: number
  isFinal(reply: Reply): boolean
}

/** The handler's response, once it has run. */
interface Handled {
  reply?: Reply
  /** The status that it has passed to `keep`. */
  keptStatus?: number
  /** `keep` has failed, because the request began under another caller. */
  isOtherCaller?: boolean
}

async function runOnce(
  exchange: Exchange,
  run: Run,
  { id, sender, holdMaxMs, isFinal }: KeyedRequest,
  handled: Handled,
): Promise<Reply> {
  async function work({ signal, attempt, keep, requestId = id }: Attempt): Promise<StoredReply> {
    exchange.state.isRetry = attempt > 1
    exchange.state.requestId = requestId
    exchange.state.keep = replyKeeper(keep, sender, handled)
    if (exchange.state.hasResponded) throw new OutcomeUnknownError('the deadline has passed')
    // The handler would fail at once, and its error would be stored.
    if (handled.reply === undefined) exchange.state.signal?.throwIfAborted()
    // An attempt that lost its key may get it back. The handler does not run again for that.
    handled.reply ??= await captureReply(exchange, signal, holdMaxMs)
    if (handled.isOtherCaller) handled.reply = otherCaller
    // After another status than the kept one, only the database knows whether the transaction has committed. A retry looks there.
    const { status } = handled.reply
    const isSettled = !handled.isOtherCaller && status === (handled.keptStatus ?? status)
    if (isSettled && isFinal(handled.reply)) return toStoredReply(handled.reply, sender)
    // This error stores no response, so a retry runs the handler again. The client gets `handled.reply` below.
    throw new OutcomeUnknownError(`the handler answered ${status}`)
  }
  try {
    const result = await run(id, work)
    if (result.status === 'in-progress') return inProgress
    if (result.status === 'other-caller') return otherCaller
    if (result.status === 'executed' && handled.reply !== undefined) return handled.reply
    const { status, headers, body, sender: first = sender } = result.response
    if (first !== sender) return otherHeaders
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

function replyKeeper(
  keep: Attempt['keep'],
  sender: string | undefined,
  handled: Handled,
): RequestValues['keep'] {
  return <Tx extends Transaction, Body>(tx: Tx, body: Body, options?: KeepOptions) => {
    requireOptions('options of keep', options)
    const { status = 200, headers = {} } = options ?? {}
    requireInteger('status of keep', status, 200, 499)
    if (keep === undefined) {
      handled.isOtherCaller = true
      throw new KeyReusedError(
        'this request began in another session or with another token; roll back',
      )
    }
    const text = jsonForOthers('the body of keep', body)
    const named = Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value])
    const type = text === undefined ? {} : { 'content-type': 'application/json' }
    const reply = {
      status,
      headers: { ...type, ...Object.fromEntries(named) },
      body: Buffer.from(text ?? ''),
    }
    const stored = toStoredReply(reply, sender)
    if (stored.status !== status) {
      throw new InvalidArgumentError(
        `the body of keep has ${reply.body.length} bytes; expected at most about 48,000`,
      )
    }
    handled.keptStatus = status
    const kept: unknown = keep(tx, stored)
    return (kept instanceof Promise ? kept.then(() => body) : body) as Joined<Tx, Body>
  }
}

const busy = problem(409, 'in-progress', 'unknown', 'A request with this key is still in progress.')
const inProgress = jsonReply({ ...busy, headers: { ...busy.headers, 'retry-after': '1' } })
const otherCaller = jsonReply(
  problem(
    422,
    'id-reused',
    'unknown',
    'This request was already sent with this Idempotency-Key, in another session or with another token. Use a random UUID as the key of each new request.',
  ),
)
const otherHeaders = jsonReply(
  problem(
    422,
    'id-reused',
    'unknown',
    'This request was already sent with this Idempotency-Key, but with other headers. Use a random UUID as the key of each new request.',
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

function toStoredReply({ status, headers, body }: Reply, sender: string | undefined): StoredReply {
  if (body.length > storedLengthMax) return toStoredReply(tooLarge, sender)
  const kept = Object.entries(headers).filter(([name]) => !unstoredHeaders.test(name))
  const reply = {
    status,
    headers: Object.fromEntries(kept),
    body: Buffer.from(body).toString('base64'),
    ...(sender !== undefined && { sender }),
  }
  return JSON.stringify(reply).length <= storedLengthMax ? reply : toStoredReply(tooLarge, sender)
}
