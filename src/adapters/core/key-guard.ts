/**
 * Recognises a retry whose caller has changed, as when another request has created or ended the session. A key with a
 * random UUID identifies its request without a caller, so the request also claims an id that no caller is part of.
 */
import { KeyReusedError, OutcomeUnknownError } from '../../errors.ts'
import { hasId, type Idempotency } from '../../transactions/idempotency/idempotency.ts'
import type { Reply } from './exchange.ts'
import { type CallerKind, isReused, storedId } from './key-scope.ts'

/** The stored format of a response, with the body in Base64. */
export type StoredReply = Omit<Reply, 'body'> & { readonly body: string }

export interface Attempt {
  readonly signal: AbortSignal
  readonly attempt: number
  readonly requestId?: string
}

type RunResult =
  | { readonly status: 'in-progress' }
  | { readonly status: 'executed' | 'replayed'; readonly response: StoredReply }

/** Runs the work for one request under an id. */
export type Run = (
  id: string,
  work: (attempt: Attempt) => Promise<StoredReply>,
) => Promise<RunResult>

/** The stored format of the caller that came first. Only an anonymous one leaves its response here. */
interface FirstCaller {
  readonly id: string
  readonly kind: CallerKind
  readonly response?: StoredReply
}

/** The longest response that an idempotency stores. */
export const storedLengthMax = 65_536

/** @param request the parts of the request that do not depend on the caller. */
export function withKeyGuard(
  run: Run,
  idempotency: Idempotency,
  { key, request, kind }: { key: string; request: readonly string[]; kind: CallerKind },
): Run {
  const guardId = storedId(undefined, key, 'request', ...request)
  const isOtherUser = (first: FirstCaller): boolean => first.kind === 'user' && kind === 'user'

  return async (id, work) => {
    let own: Promise<RunResult> | undefined
    const guarded = idempotency.run(guardId, null, async ({ saved, save }) => {
      const earlier = saved as FirstCaller | undefined
      const first = earlier === undefined || isOtherUser(earlier) ? undefined : earlier
      if (first === undefined) await save({ id, kind })
      // After a crash or a server error, the handler must get the `requestId` that it had.
      own ??= run(id, (attempt) =>
        first === undefined || first.id === id
          ? work(attempt)
          : work({ signal: attempt.signal, attempt: attempt.attempt + 1, requestId: first.id }),
      )
      const result = await own.catch((error: unknown) => {
        // The idempotency would store this error as the response.
        if (!isReused(error)) throw error
      })
      if (result === undefined || result.status === 'in-progress')
        throw new OutcomeUnknownError('another request has the key')
      const whole: FirstCaller = { id, kind, response: result.response }
      const isShared = kind === 'anonymous' && JSON.stringify(whole).length <= storedLengthMax
      return isShared ? whole : { id, kind }
    })
    const guard = await guarded.catch((error: unknown) => {
      if (own === undefined) throw error
    })
    if (own !== undefined || guard === undefined) return own as Promise<RunResult>
    if (guard.status === 'in-progress') return guard
    const first: FirstCaller = guard.response
    if (first.id === id || isOtherUser(first) || (await Reflect.get(idempotency, hasId)?.(id)))
      return run(id, work)
    if (first.response !== undefined) return { status: 'replayed', response: first.response }
    throw new KeyReusedError('the request was handled for another session')
  }
}
