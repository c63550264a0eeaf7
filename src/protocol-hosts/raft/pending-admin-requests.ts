/**
 * Pending requests of operators: a change of members, a transfer of leadership. Each is known by an
 * id until the machine says how it ended.
 */
import {
  CancelledError,
  type HoldfastError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../errors.ts'
import type { Refusal } from '../../protocols/raft/types.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type CancellableWait, cancellableWait } from './cancellable-wait.ts'
import type { WaitOptions } from './types.ts'

export type AdminRequestKind = 'change' | 'transfer'

export interface AdminRequests {
  /** @returns The id to pass to the protocol, and a promise of completion. */
  begin(
    kind: AdminRequestKind,
    options: WaitOptions,
  ): { readonly id: string; readonly end: Promise<void> }
  refused(id: string, reason: Refusal): void
  ended(id: string, ok: boolean): void
  end(reason: string): void
}

export function pendingAdminRequests(runtime: Runtime): AdminRequests {
  const pending = new Map<
    string,
    { readonly kind: AdminRequestKind; readonly wait: CancellableWait<void> }
  >()
  let count = 0

  /** An incomplete membership change may still take effect, so only its outcome is unknown. */
  function incompleteError(kind: AdminRequestKind, text: string): HoldfastError {
    return kind === 'change'
      ? new OutcomeUnknownError(`${text}; the change may be made, now or later`)
      : new UnavailableError(text)
  }

  function refusalError(kind: AdminRequestKind, reason: Refusal): HoldfastError {
    if (reason === 'lost')
      return incompleteError(kind, `the leader stepped down during the ${kind}`)
    const text = `the ${kind} was refused: ${reason}`
    // The change does not fit the current members, so a retry cannot help.
    if (reason === 'invalid-change') return new InvalidArgumentError(text, { details: { reason } })
    return new UnavailableError(text, { details: { reason } })
  }

  return {
    begin(kind, options) {
      if (options.signal?.aborted) throw new CancelledError('the wait was aborted before it began')
      count += 1
      const id = `errand-${count}`
      const wait = cancellableWait<void>(
        runtime,
        options,
        (why) =>
          incompleteError(kind, why === 'timeout' ? 'the time is up' : 'the wait was aborted'),
        () => pending.delete(id),
      )
      pending.set(id, { kind, wait })
      return { id, end: wait.promise }
    },
    refused(id, reason) {
      const request = pending.get(id)
      if (request === undefined) return
      request.wait.reject(refusalError(request.kind, reason))
    },
    ended(id, ok) {
      const request = pending.get(id)
      if (request === undefined) return
      if (ok) request.wait.resolve()
      else
        request.wait.reject(incompleteError(request.kind, `the ${request.kind} did not come about`))
    },
    end(reason) {
      for (const { kind, wait } of [...pending.values()]) wait.reject(incompleteError(kind, reason))
    },
  }
}
