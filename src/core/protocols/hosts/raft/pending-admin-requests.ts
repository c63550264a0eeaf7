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
} from '../../../errors/errors.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Configuration, MemberId } from '../../raft/log/entry.ts'
import type { ConfigurationChange, Refusal } from '../../raft/types.ts'
import { type CancellableWait, cancellableWait } from './cancellable-wait.ts'
import type { WaitOptions } from './types.ts'

export type AdminRequestKind = 'change' | 'transfer'

export interface AdminRequests {
  /** @returns The id to pass to the protocol, and a promise of completion. */
  begin(
    kind: AdminRequestKind,
    options: WaitOptions,
    whyInvalid?: () => string,
  ): { readonly id: string; readonly end: Promise<void> }
  refused(id: string, reason: Refusal): void
  ended(id: string, ok: boolean): void
  end(reason: string): void
}

interface AdminRequest {
  readonly kind: AdminRequestKind
  readonly wait: CancellableWait<void>
  readonly whyInvalid: (() => string) | undefined
}

const explanations: Partial<Record<Refusal, string>> = {
  transferring: 'a transfer of leadership is in progress',
  'change-under-way': 'another change of members is in progress',
  'not-caught-up': 'a new voter has not caught up; check that it runs at its address, with its id',
}

/** Explains the protocol's refusal `invalid-change`. */
export function whyInvalid(
  { voters, learners, retired }: Configuration,
  request: ConfigurationChange | { readonly kind: 'transfer'; readonly member: MemberId },
): string {
  const members = `voters: ${voters.join(', ')}; learners: ${learners.join(', ') || 'none'}`
  if (request.kind === 'replace')
    return `expected at least one voter, and only current members, each once (${members})`
  const { kind, member } = request
  if (retired.includes(member)) return `"${member}" was removed, and its id cannot be used again`
  if (learners.includes(member))
    return `"${member}" is ${kind === 'transfer' ? 'only' : 'already'} a learner; promote it`
  if (voters.includes(member))
    return `"${member}" is ${kind === 'remove' ? 'the only' : 'already a'} voter`
  return kind === 'add-learner'
    ? `"${member}" is not a valid id, or the group is full (${members})`
    : `"${member}" is not a member (${members})`
}

export function pendingAdminRequests(runtime: Runtime): AdminRequests {
  const pending = new Map<string, AdminRequest>()
  let count = 0

  /** An incomplete membership change may still take effect, so only its outcome is unknown. */
  function incompleteError(kind: AdminRequestKind, text: string): HoldfastError {
    return kind === 'change'
      ? new OutcomeUnknownError(`${text}; the change may be made, now or later`)
      : new UnavailableError(text)
  }

  function refusalError({ kind, whyInvalid }: AdminRequest, reason: Refusal): HoldfastError {
    if (reason === 'lost')
      return incompleteError(kind, `the leader stepped down during the ${kind}`)
    const why = reason === 'invalid-change' ? whyInvalid?.() : explanations[reason]
    const text = `the ${kind} was refused: ${why ?? reason}`
    // The change does not fit the current members, so a retry cannot help.
    if (reason === 'invalid-change') return new InvalidArgumentError(text, { details: { reason } })
    return new UnavailableError(text, { details: { reason } })
  }

  return {
    begin(kind, options, whyInvalid) {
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
      pending.set(id, { kind, wait, whyInvalid })
      return { id, end: wait.promise }
    },
    refused(id, reason) {
      const request = pending.get(id)
      if (request === undefined) return
      request.wait.reject(refusalError(request, reason))
    },
    ended(id, ok) {
      const request = pending.get(id)
      if (request === undefined) return
      if (ok) return request.wait.resolve()
      const text =
        request.kind === 'transfer'
          ? 'the member did not take over the leadership; check that it runs and has caught up'
          : 'the change did not complete'
      request.wait.reject(incompleteError(request.kind, text))
    },
    end(reason) {
      for (const { kind, wait } of [...pending.values()]) wait.reject(incompleteError(kind, reason))
    },
  }
}
