/**
 * Operator actions on a saga. They never change the steps directly. A request is stored in the record and the owner acts on
 * it, so the state keeps a single writer.
 */

import { requireText } from '../../ports/arguments.ts'
import type { Decisions } from '../../primitives/decision/types.ts'
import { reportEnded } from './executor.ts'
import {
  type ParkedInfo,
  parkedOf,
  type SagaEnd,
  type SagaRequest,
  type SagaState,
} from './state.ts'
import type { Execution } from './step-call.ts'
import { isParkedAtPivot } from './transitions.ts'
import type { OperatorResult, SagaEngine } from './types.ts'
import { keyOf } from './view.ts'

type Result = Promise<OperatorResult>

export type OperatorActions = Pick<SagaEngine, 'cancel' | 'retry' | 'skip' | 'rollBack' | 'force'>

export function createOperatorActions(
  { runtime, observer }: Pick<Execution, 'runtime' | 'observer'>,
  stored: Decisions,
  localOwnership: (key: string) => { extend(): Promise<void> } | undefined,
): OperatorActions {
  async function sendRequest(key: string, requestId: string, body: SagaRequest): Result {
    const result = await stored.request(key, { id: requestId, body })
    if (result === 'settled') return 'ended'
    if (result !== 'stored') return result
    // The owner sees the request at its next write or heartbeat. If the owner is this process, trigger one now.
    await localOwnership(key)
      ?.extend()
      .catch(() => {}) // the request is stored, and the heartbeat reports an outage
    return 'asked'
  }

  /** @param allowsBlocked also acts on a saga whose definition has changed, for which no executor would handle a request. */
  async function ifParked(
    key: string,
    act: (parked: ParkedInfo, state: SagaState) => Result,
    allowsBlocked = false,
  ): Result {
    const decision = await stored.find<SagaState | null, SagaEnd>(key)
    if (decision === undefined) return 'absent'
    if (decision.status !== 'open') return 'ended'
    const { state, epoch } = decision
    const parked = parkedOf(state, epoch)
    if (state === null || parked === undefined) return 'not-parked'
    return allowsBlocked || parked === state.parked ? act(parked, state) : 'not-parked'
  }

  return {
    async cancel(name, id, reason) {
      requireText('reason', reason, 500)
      const key = keyOf(name, id)
      const outcome = { status: 'cancelled', reason } as const
      for (;;) {
        const result = await sendRequest(key, 'cancel', { kind: 'cancel', reason })
        if (result !== 'absent') return result
        const end: SagaEnd = { outcome, endedAtMs: runtime.clock.wallMs() }
        // Only if the saga still does not exist. One that has begun must be rolled back.
        const early = await stored.decide(key, end, { when: (decision) => decision === undefined })
        if (early) return early.won ? 'done' : 'ended'
      }
    },
    retry(name, id) {
      const key = keyOf(name, id)
      const requestId = runtime.random.id('saga-request')
      return ifParked(key, () => sendRequest(key, requestId, { kind: 'retry' }))
    },
    skip(name, id, step) {
      const key = keyOf(name, id)
      return ifParked(key, async (parked) => {
        if (parked.step !== (step ?? parked.step)) return 'not-parked'
        const requestId = runtime.random.id('saga-request')
        return sendRequest(key, requestId, { kind: 'skip', step: parked.step })
      })
    },
    rollBack(name, id, reason) {
      requireText('reason', reason, 500)
      const key = keyOf(name, id)
      return ifParked(key, async (_, state) => {
        if (!isParkedAtPivot(state)) return 'not-parked'
        return sendRequest(key, runtime.random.id('saga-request'), { kind: 'roll-back', reason })
      })
    },
    force(name, id, reason) {
      requireText('reason', reason, 500)
      const key = keyOf(name, id)
      const outcome = { status: 'forced', reason } as const
      const force = async (_: ParkedInfo, { inputLength }: SagaState): Result => {
        // With a large input, an executor expires it and then reports the end.
        const followUp = inputLength !== undefined
        const end: SagaEnd = { outcome, endedAtMs: runtime.clock.wallMs() }
        const forced = await stored.decide<SagaState | null, SagaEnd>(key, end, {
          when: (decision) =>
            decision !== undefined && parkedOf(decision.state, decision.epoch) !== undefined,
          followUp,
        })
        if (forced === undefined) return 'not-parked'
        if (forced.won && !followUp) reportEnded(observer, name, id, end)
        return forced.won ? 'done' : 'ended'
      }
      return ifParked(key, force, true)
    },
  }
}
