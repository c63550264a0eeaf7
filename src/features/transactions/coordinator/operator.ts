/**
 * Requests from outside: cancel, retry, skip and force. Each is left in the log, and the owner acts on it, so they
 * need no definition here.
 */

import { LimitExceededError } from '../../../core/errors/errors.ts'
import { requireText, toStoredReason } from '../../../core/options/arguments.ts'
import type { Durable, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import type { Decisions } from '../../../core/primitives/decision/types.ts'
import { betweenAttempts, retryAllParked, storeRequest } from '../host/parking.ts'
import type { ResultReader } from '../steps/step-record.ts'
import {
  type CommitRequest,
  type CommitState,
  commitKey,
  hasEnded,
  isBlocked,
  isUndecided,
  rollbackDecision,
  type StoredCommit,
  toCommitView,
} from './state.ts'

/**
 * Actions on a parked transaction. Each stores a request; `wait` gives the result. `skip` and `force` wait up to a minute for
 * an attempt that is running, and after they have returned `true` the step is not called again.
 */
export interface OperatorActions {
  /** For operators: retries the step at which the transaction is parked. Returns `false` if it is not parked. */
  retry(id: string): Promise<boolean>
  /** For operators: retries all parked transactions of this name now, and returns how many there were. */
  retryAll(): Promise<number>
  /**
   * For operators: continues as if the parked step had succeeded, after you have done its work by hand. Returns `false` if
   * it is not parked, or is parked at another `step` than the one you name.
   */
  skip(id: string, step?: string): Promise<boolean>
  /**
   * For operators: ends the transaction as `mixed`. Only prepared XA branches still get the decision. Returns `false` unless it is parked, or a remote
   * call that must succeed has responded with 425.
   */
  force(id: string, reason: string): Promise<boolean>
}

interface OperatorOptions {
  readonly readerOf?: (state: CommitState | null) => ResultReader
  readonly showsCommit?: (state: CommitState) => Promise<boolean> | undefined
  /** Default: the decisions in the node's records. */
  readonly log?: Decisions
}

export function commitOperator(
  node: HoldfastNode,
  name: string,
  { readerOf, showsCommit, log }: OperatorOptions,
): OperatorActions & Pick<Durable<never, End<unknown>>, 'find' | 'cancel'> {
  const openLog = async () => log ?? decisions(node.runtime, await node.port('records'))

  async function read(id: string): Promise<StoredCommit | undefined> {
    requireText('id', id, 200)
    return (await openLog()).find(commitKey(name, id))
  }

  async function cancel(id: string, reason: string): Promise<boolean> {
    const decision = await read(id)
    if (decision !== undefined && !isUndecided(decision)) return false
    if (isBlocked(decision)) return false
    // A decision for an id that has not begun prevents it from starting.
    const ifAbsent = { when: (existing: unknown) => existing === undefined }
    const early = await (await openLog()).decide(
      commitKey(name, id),
      rollbackDecision(reason),
      ifAbsent,
    )
    if (early !== undefined) return early.won
    if (!(await sendRequest(id, { kind: 'cancel', reason }))) return false
    // A record that was restored from a backup can lack its decision, and recovery then follows the databases.
    const hasCommitted = decision?.state && (await showsCommit?.(decision.state))
    return !hasCommitted
  }

  async function sendRequest(id: string, body: CommitRequest, epoch?: number): Promise<boolean> {
    const key = commitKey(name, id)
    const requestId = body.kind === 'cancel' ? 'cancel' : node.runtime.random.id('commit-request')
    const when = body.kind === 'cancel' ? isUndecided : undefined
    const runner = await decisionRunnerOf(node).runner()
    const request = { id: requestId, body }
    const result = await storeRequest(await openLog(), runner, key, request, epoch, when)
    if (result === 'full')
      throw new LimitExceededError(`too many operator requests are pending for "${key}"`)
    return result === 'stored'
  }

  /** @param requestFor returns `undefined` if the action does not apply. */
  async function requestBetweenAttempts(
    id: string,
    requestFor: (decision: StoredCommit) => CommitRequest | undefined,
  ): Promise<boolean> {
    requireText('id', id, 200)
    const act = async (decision: StoredCommit | undefined) => {
      if (decision === undefined || decision.status === 'settled' || hasEnded(decision.state))
        return false
      const body = requestFor(decision)
      if (body === undefined) return false
      const isAttempting = decision.owner !== undefined && decision.state?.isDeferred
      if (isAttempting) return undefined
      const isStored = await sendRequest(id, body, decision.epoch)
      // If not, an attempt has begun meanwhile.
      return isStored ? true : undefined
    }
    return betweenAttempts(node.runtime, await openLog(), commitKey(name, id), act)
  }

  return {
    async find(id) {
      const decision = await read(id)
      return decision && toCommitView(decision, readerOf?.(decision.state))
    },
    async cancel(id, givenReason) {
      const reason = toStoredReason(givenReason)
      requireText('id', id, 200)
      return decisionRunnerOf(node).inOrder(`${name}/${id}`, () => cancel(id, reason))
    },
    async retry(id) {
      const decision = await read(id)
      if (isBlocked(decision) || decision?.state?.parked === undefined) return false
      return sendRequest(id, { kind: 'retry' })
    },
    retryAll: async () => retryAllParked(await openLog(), commitKey(name, '')),
    async skip(id, step) {
      if (step !== undefined) requireText('step', step, 100)
      // An attempt may finish this step meanwhile, and the next one must not be skipped in its place.
      const meant = step ?? (await read(id))?.state?.parked?.step
      return requestBetweenAttempts(id, (decision) => {
        // A step can be skipped only after the commit decision has been made.
        if (isBlocked(decision) || decision.outcome === undefined) return undefined
        const parked = decision.state?.parked
        return parked && parked.step === meant ? { kind: 'skip', step: meant } : undefined
      })
    },
    async force(id, givenReason) {
      const reason = toStoredReason(givenReason)
      return requestBetweenAttempts(id, (decision) =>
        isBlocked(decision) || decision.state?.parked || decision.state?.isDeferred
          ? { kind: 'force', reason }
          : undefined,
      )
    },
  }
}
