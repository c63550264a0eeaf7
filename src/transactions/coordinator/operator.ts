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
  commitView,
  isBlocked,
  rolledBack,
  type StoredCommit,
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
  const log = async () => decisions(node.runtime, await node.port('records'))

  async function read(id: string): Promise<StoredCommit | undefined> {
    requireText('id', id, 200)
    return (await log()).find(commitKey(name, id))
  }

  async function ask(id: string, body: CommitRequest): Promise<boolean> {
    const key = commitKey(name, id)
    const requestId = body.kind === 'cancel' ? 'cancel' : node.runtime.random.id('commit-request')
    const answer = await (await log()).request(key, { id: requestId, body })
    if (answer === 'full')
      throw new LimitExceededError(`too many operator requests are pending for "${key}"`)
    // The owner sees the request at its next write. If the owner is this process, trigger one now.
    const own = (await decisionRunnerOf(node).runner()).owned(key)
    await own?.extend().catch(() => {}) // the request is stored, and the heartbeat reports an outage
    return answer === 'stored'
  }

  /** A transaction whose definition has changed can only be forced. */
  async function ifParked(id: string, body: CommitRequest): Promise<boolean> {
    const found = await read(id)
    const canAct = isBlocked(found) ? body.kind === 'force' : found?.state?.parked !== undefined
    return canAct && ask(id, body)
  }

  return {
    async find(id) {
      const found = await read(id)
      return found && commitView(found, readerOf?.(found.state))
    },
    async cancel(id, reason) {
      requireText('reason', reason, 500)
      const found = await read(id)
      if (found?.outcome !== undefined || found?.state?.arbiter !== undefined) return false
      if (isBlocked(found)) return false
      const unseen = { when: (there: unknown) => there === undefined }
      const early = await (await log()).decide(commitKey(name, id), rolledBack(reason), unseen)
      return early?.won ?? ask(id, { kind: 'cancel', reason })
    },
    retry: (id) => ifParked(id, { kind: 'retry' }),
    async skip(id, step) {
      if (step !== undefined) requireText('step', step, 100)
      const found = await read(id)
      // A step can be skipped only after the commit decision has been made.
      const parked = isBlocked(found) ? undefined : found?.outcome && found.state?.parked
      if (parked === undefined || parked.step !== (step ?? parked.step)) return false
      return ask(id, { kind: 'skip', step: parked.step })
    },
    async force(id, reason) {
      requireText('reason', reason, 500)
      return ifParked(id, { kind: 'force', reason })
    },
  }
}
