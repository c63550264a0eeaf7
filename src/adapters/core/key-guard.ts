/**
 * Recognises a retry whose caller has changed, as when another request has created or ended the session. Each request also
 * claims an id that no caller is part of. Only another known user may then run the same request with the same key.
 *
 * A request takes three round trips: this claim, that of the caller's id, and both responses together. The claims cannot be
 * concurrent, because a record under the caller's id lets its retries pass this guard.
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

export function withKeyGuard(
  run: Run,
  idempotency: Idempotency,
  { key, request, user, isAnonymous, isUnauthorized }: GuardedRequest,
): Run {
  const guardId = storedId(undefined, key, 'request', ...request)
  // A random key proves that two requests come from one client. With another key they may come from strangers.
  const isRandom = randomUuid.test(key)
  const isOtherUser = ({ user: other }: FirstCaller): boolean =>
    user !== undefined && other?.source === user.source && other.digest !== user.digest
  const isOwn = async (id: string, first: FirstCaller): Promise<boolean> =>
    first.id === id || (await Reflect.get(idempotency, hasId)?.(id))

  return async (id, work) => {
    let own: Promise<RunResult> | undefined
    let onResponse: (result: RunResult) => void = () => {}
    /** Resolves before the response is stored. */
    const responded = new Promise<RunResult>((resolve) => {
      onResponse = resolve
    })

    async function workAfter(first: FirstCaller | undefined, attempt: Attempt) {
      // After a crash or a server error, the handler must get the `requestId` that it had.
      if (first !== undefined && first.id !== id && isRandom) {
        return work({ signal: attempt.signal, attempt: attempt.attempt + 1, requestId: first.id })
      }
      const response = await work(attempt)
      // The response of a later attempt may still lose to one that an earlier attempt has kept.
      if (attempt.attempt === 1) onResponse({ status: 'executed', response })
      return response
    }

    async function guardWork({ attempt, saved, save }: IdempotentAttempt): Promise<FirstCaller> {
      const isNew = attempt === 1
      const earlier = isNew ? undefined : (saved as FirstCaller | undefined)
      const first = earlier === undefined || isOtherUser(earlier) ? undefined : earlier
      if (first === undefined && !isNew) await save({ id, user })
      const isStranger = first !== undefined && !isRandom && !(await isOwn(id, first))
      if (isStranger) own ??= Promise.resolve({ status: 'other-caller' })
      own ??= run(id, (ownAttempt) => workAfter(first, ownAttempt))
      const result = await Promise.race([own, responded]).catch(async (error: unknown) => {
        // The client is expected to log in and retry.
        if (first === undefined && !isRandom && isUnauthorized()) await save(earlier)
        // The idempotency would store this error as the response.
        if (!isReused(error)) throw error
      })
      if (result === undefined || !('response' in result))
        throw new OutcomeUnknownError('another request has the key')
      const whole: FirstCaller = { id, user, response: result.response }
      const isShared = isRandom && isAnonymous && JSON.stringify(whole).length <= storedLengthMax
      return isShared ? whole : { id, user }
    }

    const options = { [initialProgress]: { id, user } } as IdempotentRunOptions
    const guarded = idempotency.run(guardId, null, guardWork, options)
    const guard = await guarded.catch((error: unknown) => {
      if (own === undefined) throw error
    })
    if (own !== undefined || guard === undefined) return own as Promise<RunResult>
    if (guard.status === 'in-progress') return guard
    const first: FirstCaller = guard.response
    if (isOtherUser(first) || (await isOwn(id, first))) return run(id, work)
    if (first.response === undefined) return { status: 'other-caller' }
    return { status: 'replayed', response: first.response }
  }
}
