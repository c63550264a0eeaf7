/**
 * Operator actions on a saga. They never change the steps directly. A request is stored in the record and the owner acts on
 * it, so the state keeps a single writer.
 */

import { requireText } from '../../ports/arguments.ts'
import type { Decisions } from '../../primitives/decision/types.ts'
import type { OperatorAnswer, SagaEngine } from './contract.ts'
import { tellEnded } from './executor.ts'
import { type Parked, parkedOf, type SagaEnd, type SagaRequest, type SagaState } from './state.ts'
import type { Execution } from './step-call.ts'
import { isParkedAtPivot } from './transitions.ts'
import { keyOf } from './view.ts'

type Answer = Promise<OperatorAnswer>

export type Operator = Pick<SagaEngine, 'cancel' | 'retry' | 'skip' | 'rollBack' | 'force'>

export function operator(
  { runtime, observer }: Pick<Execution, 'runtime' | 'observer'>,
  stored: Decisions,
  runningHere: (key: string) => { extend(): Promise<void> } | undefined,
): Operator {
  async function ask(key: string, requestId: string, body: SagaRequest): Answer {
    const answer = await stored.request(key, { id: requestId, body })
    if (answer === 'settled') return 'ended'
    if (answer !== 'stored') return answer
    // The owner sees the request at its next write or heartbeat. If the owner is this process, trigger one now.
    await runningHere(key)
      ?.extend()
      .catch(() => {}) // the request is stored, and the heartbeat reports an outage
    return 'asked'
  }

  /** @param allowsBlocked also acts on a saga whose definition has changed, for which no executor would handle a request. */
  async function ifParked(
    key: string,
    act: (parked: Parked, state: SagaState) => Answer,
    isEnding = false,
  ): Answer {
    const found = await stored.find<SagaState | null, SagaEnd>(key)
    if (found === undefined) return 'absent'
    if (found.status !== 'open') return 'ended'
    const { state, epoch } = found
    const parked = parkedOf(state, epoch)
    if (state === null || parked === undefined) return 'not-parked'
    return isEnding || parked === state.parked ? act(parked, state) : 'not-parked'
  }

  return {
    async cancel(name, id, reason) {
      requireText('reason', reason, 500)
      const key = keyOf(name, id)
      const outcome = { status: 'cancelled', reason } as const
      for (;;) {
        const asked = await ask(key, 'cancel', { kind: 'cancel', reason })
        if (asked !== 'absent') return asked
        const end: SagaEnd = { outcome, endedAtMs: runtime.clock.wallMs() }
        // Only if the saga still does not exist. One that has begun must be rolled back.
        const early = await stored.decide(key, end, { when: (found) => found === undefined })
        if (early) return early.won ? 'done' : 'ended'
      }
    },
    retry(name, id) {
      const key = keyOf(name, id)
      const requestId = runtime.random.id('saga-request')
      return ifParked(key, () => ask(key, requestId, { kind: 'retry' }))
    },
    skip(name, id, step) {
      const key = keyOf(name, id)
      return ifParked(key, async (parked) => {
        if (parked.step !== (step ?? parked.step)) return 'not-parked'
        const requestId = runtime.random.id('saga-request')
        return ask(key, requestId, { kind: 'skip', step: parked.step })
      })
    },
    rollBack(name, id, reason) {
      requireText('reason', reason, 500)
      const key = keyOf(name, id)
      return ifParked(key, async (_, state) => {
        if (!isParkedAtPivot(state)) return 'not-parked'
        return ask(key, runtime.random.id('saga-request'), { kind: 'roll-back', reason })
      })
    },
    force(name, id, reason) {
      requireText('reason', reason, 500)
      const key = keyOf(name, id)
      const outcome = { status: 'forced', reason } as const
      const force = async (_: Parked, { inputLength }: SagaState): Answer => {
        // With a large input, an executor expires it and then reports the end.
        const followUp = inputLength !== undefined
        const end: SagaEnd = { outcome, endedAtMs: runtime.clock.wallMs() }
        const forced = await stored.decide<SagaState | null, SagaEnd>(key, end, {
          when: (found) => found !== undefined && parkedOf(found.state, found.epoch) !== undefined,
          followUp,
        })
        if (forced === undefined) return 'not-parked'
        if (forced.won && !followUp) tellEnded(observer, name, id, end)
        return forced.won ? 'done' : 'ended'
      }
      return ifParked(key, force, true)
    },
  }
}
