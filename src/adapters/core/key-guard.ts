/**
 * Recognises a retry whose caller has changed, as when another request has created or ended the session. Such a retry has
 * another id, so it would run the handler again.
 *
 * A request therefore claims two records. Its own record has an id that includes the caller, and stores the response. The
 * guard record has an id of the key and the request alone, and stores who came first. A request that finds the guard of
 * another caller runs only if both are known, different users. Otherwise it gets `other-caller`, or the first response if that
 * is not private.
 *
 * A request takes three round trips: the claim of the guard, the claim of its own record, and the results of both together.
 * The claims cannot be concurrent, because a record under the caller's id lets its retries pass this guard.
 */
import { OutcomeUnknownError } from '../../core/errors/errors.ts'
import { randomUuid } from '../../features/services/http/caller.ts'
import {
  hasId,
  type Idempotency,
  type IdempotentAttempt,
  type IdempotentRunOptions,
  initialProgress,
} from '../../features/transactions/idempotency/idempotency.ts'
import type { Reply } from './exchange.ts'
import { isReused, type KeyUser, storedId } from './key-scope.ts'

/** The stored format of a response, with the body in Base64. */
export interface StoredReply extends Omit<Reply, 'body'> {
  readonly body: string
  /** As in `KeyScope`. Absent in the responses of 0.6. */
  readonly sender?: string
}

export interface Attempt {
  readonly signal: AbortSignal
  readonly attempt: number
  readonly requestId?: string
  /** Absent if an attempt under another id may have kept a response, which this one would not find. */
  readonly keep?: IdempotentAttempt['keep'] | undefined
}

type RunResult =
  | { readonly status: 'in-progress' }
  | { readonly status: 'other-caller' }
  | { readonly status: 'executed' | 'replayed'; readonly response: StoredReply }

/** Runs the work for one request under an id. */
export type Run = (
  id: string,
  work: (attempt: Attempt) => Promise<StoredReply>,
) => Promise<RunResult>

/** The stored format of the caller that came first. */
interface FirstCaller {
  readonly id: string
  readonly user?: KeyUser | undefined
  /** Only of a request with a random key and no credential, whose response is not private. */
  readonly response?: StoredReply
}

export interface GuardedRequest {
  readonly key: string
  /** The parts of the request that do not depend on the caller. */
  readonly request: readonly string[]
  readonly user: KeyUser | undefined
  readonly isAnonymous: boolean
  /** Whether the handler has responded with 401 or 403. */
  isUnauthorized(): boolean
}

/** The longest response that an idempotency stores. */
export const storedLengthMax = 65_536

type Work = Parameters<Run>[1]

export function withKeyGuard(run: Run, idempotency: Idempotency, request: GuardedRequest): Run {
  return (id, work) => new GuardedRun(run, idempotency, request, id, work).run()
}

/** One request on its way through the guard. */
class GuardedRun {
  readonly #runOwn: Run
  readonly #idempotency: Idempotency
  readonly #request: GuardedRequest
  readonly #id: string
  readonly #work: Work
  /** A random key proves that two requests come from one client. With another key they may come from strangers. */
  readonly #hasRandomKey: boolean
  /** The result for this caller. It is set once the request holds the guard, and kept if the guard's work is repeated. */
  #ownResult: Promise<RunResult> | undefined
  /** Resolves before the response is stored, so that the guard and the caller's own record are written together. */
  readonly #responded: Promise<RunResult>
  #onResponse: (result: RunResult) => void = () => {}

  constructor(run: Run, idempotency: Idempotency, request: GuardedRequest, id: string, work: Work) {
    this.#runOwn = run
    this.#idempotency = idempotency
    this.#request = request
    this.#id = id
    this.#work = work
    this.#hasRandomKey = randomUuid.test(request.key)
    this.#responded = new Promise((resolve) => {
      this.#onResponse = resolve
    })
  }

  async run(): Promise<RunResult> {
    const { key, request, user } = this.#request
    const guardId = storedId(undefined, key, 'request', ...request)
    const options = { [initialProgress]: { id: this.#id, user } } as IdempotentRunOptions
    const whileHeld = (attempt: IdempotentAttempt) => this.#runUnderGuard(attempt)
    const guard = await this.#idempotency
      .run(guardId, null, whileHeld, options)
      .catch((error: unknown) => {
        if (this.#ownResult === undefined) throw error
      })
    // Once the request has held the guard, its own result counts, whatever has become of the guard.
    if (this.#ownResult !== undefined || guard === undefined)
      return this.#ownResult as Promise<RunResult>
    if (guard.status === 'in-progress') return guard
    return this.#runAfterCompleted(guard.response)
  }

  /** An earlier request with this key has completed. */
  async #runAfterCompleted(first: FirstCaller): Promise<RunResult> {
    if (this.#isOtherUser(first) || (await this.#hasOwnRecord(first)))
      return this.#runOwn(this.#id, this.#work)
    if (first.response === undefined) return { status: 'other-caller' }
    return { status: 'replayed', response: first.response }
  }

  /** The work of the guard: this request is the first, or the earlier ones have not completed. @returns what the guard stores. */
  async #runUnderGuard({ attempt, saved, save }: IdempotentAttempt): Promise<FirstCaller> {
    const id = this.#id
    const { user, isUnauthorized } = this.#request
    const isNew = attempt === 1
    const earlier = isNew ? undefined : (saved as FirstCaller | undefined)
    // The unfinished request of another user is not this request, so this caller takes its place.
    const first = earlier === undefined || this.#isOtherUser(earlier) ? undefined : earlier
    if (first === undefined && !isNew) await save({ id, user })

    const mayBeStranger = first !== undefined && !this.#hasRandomKey
    if (mayBeStranger && !(await this.#hasOwnRecord(first))) {
      this.#ownResult ??= Promise.resolve({ status: 'other-caller' })
    }
    this.#ownResult ??= this.#runOwn(id, (ownAttempt) => this.#handle(first, ownAttempt))
    const result = await Promise.race([this.#ownResult, this.#responded]).catch(
      async (error: unknown) => {
        // The client is expected to log in and retry, so the guard must not keep it as the first caller.
        if (first === undefined && !this.#hasRandomKey && isUnauthorized()) await save(earlier)
        // The idempotency would store a reused key's error as the response.
        if (!isReused(error)) throw error
      },
    )
    // The error leaves the guard incomplete. The client does not see it, because it gets `#ownResult`.
    if (result === undefined || !('response' in result))
      throw new OutcomeUnknownError('another request has the key')
    return this.#toFirstCaller(result.response)
  }

  async #handle(first: FirstCaller | undefined, attempt: Attempt): Promise<StoredReply> {
    // After a crash or a server error, the handler must get the `requestId` that it had.
    if (first !== undefined && first.id !== this.#id && this.#hasRandomKey) {
      return this.#work({
        signal: attempt.signal,
        attempt: attempt.attempt + 1,
        requestId: first.id,
      })
    }
    const response = await this.#work(attempt)
    // The response of a later attempt may still lose to one that an earlier attempt has kept.
    if (attempt.attempt === 1) this.#onResponse({ status: 'executed', response })
    return response
  }

  #toFirstCaller(response: StoredReply): FirstCaller {
    const { user, isAnonymous } = this.#request
    const caller = { id: this.#id, user }
    if (!this.#hasRandomKey || !isAnonymous) return caller
    const withResponse = { ...caller, response }
    return JSON.stringify(withResponse).length <= storedLengthMax ? withResponse : caller
  }

  /** Only users from the same source can be told apart. Others may be one person before and after a login. */
  #isOtherUser({ user: other }: FirstCaller): boolean {
    const { user } = this.#request
    return user !== undefined && other?.source === user.source && other.digest !== user.digest
  }

  async #hasOwnRecord(first: FirstCaller): Promise<boolean> {
    return first.id === this.#id || (await Reflect.get(this.#idempotency, hasId)?.(this.#id))
  }
}
