/**
 * Requests from outside: cancel, retry, skip and force. Each is left in the log, and the owner acts on it, so they
 * need no definition here.
 */

import { LimitExceededError } from '../../errors.ts'
import { requireText } from '../../ports/arguments.ts'
import type { Durable, End } from '../../ports/durable.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { decisions } from '../../primitives/decision/decision.ts'
import { decisionRunnerOf } from '../../primitives/decision/node-runner.ts'
import type { ResultReader } from '../saga/state.ts'
import {
  type CommitRequest,
  type CommitState,
  commitKey,
  isBlocked,
  rollbackDecision,
  type StoredCommit,
  toCommitView,
} from './state.ts'

/** Actions on a parked transaction. Each stores a request; `wait` gives the result. */
export interface OperatorActions {
  /** For operators: retries the step at which the transaction is parked. Returns `false` if it is not parked. */
  retry(id: string): Promise<boolean>
  /**
   * For operators: continues as if the parked step had succeeded, after you have done its work by hand. Returns `false` if
   * it is not parked, or is parked at another `step` than the one you name.
   */
  skip(id: string, step?: string): Promise<boolean>
  /** For operators: ends a parked transaction as `mixed`, without further calls. Returns `false` if it is not parked. */
  force(id: string, reason: string): Promise<boolean>
}

export function commitOperator(
  node: HoldfastNode,
  name: string,
  readerOf?: (state: CommitState | null) => ResultReader,
): OperatorActions & Pick<Durable<never, End<unknown>>, 'find' | 'cancel'> {
  const openLog = async () => decisions(node.runtime, await node.port('records'))

  async function read(id: string): Promise<StoredCommit | undefined> {
    requireText('id', id, 200)
    return (await openLog()).find(commitKey(name, id))
  }

  async function sendRequest(id: string, body: CommitRequest): Promise<boolean> {
    const key = commitKey(name, id)
    const requestId = body.kind === 'cancel' ? 'cancel' : node.runtime.random.id('commit-request')
    const result = await (await openLog()).request(key, { id: requestId, body })
    if (result === 'full')
      throw new LimitExceededError(`too many operator requests are pending for "${key}"`)
    // The owner sees the request at its next write. If the owner is this process, trigger one now.
    const ownership = (await decisionRunnerOf(node).runner()).owned(key)
    await ownership?.extend().catch(() => {}) // the request is stored, and the heartbeat reports an outage
    return result === 'stored'
  }

  /** A transaction whose definition has changed can only be forced. */
  async function requestIfParked(id: string, body: CommitRequest): Promise<boolean> {
    const decision = await read(id)
    const canAct = isBlocked(decision)
      ? body.kind === 'force'
      : decision?.state?.parked !== undefined
    return canAct && sendRequest(id, body)
  }

  return {
    async find(id) {
      const decision = await read(id)
      return decision && toCommitView(decision, readerOf?.(decision.state))
    },
    async cancel(id, reason) {
      requireText('reason', reason, 500)
      const decision = await read(id)
      if (decision?.outcome !== undefined || decision?.state?.arbiter !== undefined) return false
      if (isBlocked(decision)) return false
      const ifAbsent = { when: (existing: unknown) => existing === undefined }
      const early = await (await openLog()).decide(
        commitKey(name, id),
        rollbackDecision(reason),
        ifAbsent,
      )
      return early?.won ?? sendRequest(id, { kind: 'cancel', reason })
    },
    retry: (id) => requestIfParked(id, { kind: 'retry' }),
    async skip(id, step) {
      if (step !== undefined) requireText('step', step, 100)
      const decision = await read(id)
      // A step can be skipped only after the commit decision has been made.
      const parked = isBlocked(decision) ? undefined : decision?.outcome && decision.state?.parked
      if (parked === undefined || parked.step !== (step ?? parked.step)) return false
      return sendRequest(id, { kind: 'skip', step: parked.step })
    },
    async force(id, reason) {
      requireText('reason', reason, 500)
      return requestIfParked(id, { kind: 'force', reason })
    },
  }
}
