/**
 * Recognises a retry whose caller has changed, as when another request has created or ended the session. Each request also
 * claims an id that no caller is part of. Only another known user may then run the same request with the same key.
 */
import { OutcomeUnknownError } from '../../core/errors/errors.ts'
import { randomUuid } from '../../features/services/http/caller.ts'
import { hasId, type Idempotency } from '../../features/transactions/idempotency/idempotency.ts'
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
    const guarded = idempotency.run(guardId, null, async ({ saved, save }) => {
      const earlier = saved as FirstCaller | undefined
      const first = earlier === undefined || isOtherUser(earlier) ? undefined : earlier
      if (first === undefined) await save({ id, user })
      else if (!isRandom && !(await isOwn(id, first)))
        own ??= Promise.resolve({ status: 'other-caller' })
      // After a crash or a server error, the handler must get the `requestId` that it had.
      own ??= run(id, (attempt) =>
        first === undefined || first.id === id || !isRandom
          ? work(attempt)
          : work({ signal: attempt.signal, attempt: attempt.attempt + 1, requestId: first.id }),
      )
      const result = await own.catch(async (error: unknown) => {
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
    })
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
