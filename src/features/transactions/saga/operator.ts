/**
 * Operator actions on a saga. They never change the steps directly. A request is stored in the record and the owner acts on
 * it, so the state keeps a single writer.
 */

import { toStoredReason } from '../../../core/options/arguments.ts'
import type { Decisions } from '../../../core/primitives/decision/types.ts'
import { betweenAttempts, retryAllParked } from '../steps/parking.ts'
import { reportEnded } from './executor.ts'
import { isDeferred } from './progress/partial-results.ts'
import { parkedOf, type SagaEnd, type SagaRequest, type SagaState } from './state.ts'
import type { Execution } from './step-call.ts'
import { isParkedAtPivot } from './transitions.ts'
import type { OperatorResult, SagaEngine } from './types.ts'
import { keyOf, prefixOf, type StoredSaga } from './view.ts'

type Result = Promise<OperatorResult>

export type OperatorActions = Pick<
  SagaEngine,
  'cancel' | 'retry' | 'retryAll' | 'skip' | 'rollBack' | 'force'
>

export function createOperatorActions(
  { runtime, observer }: Pick<Execution, 'runtime' | 'observer'>,
  stored: Decisions,
  localOwnership: (key: string) => { extend(): Promise<void> } | undefined,
): OperatorActions {
  async function sendRequest(
    key: string,
    requestId: string,
    body: SagaRequest,
    epoch?: number,
    when?: (decision: StoredSaga) => boolean,
  ): Result {
    const result = await stored.request(key, { id: requestId, body }, epoch, when)
    if (result === 'settled') return 'ended'
    if (result !== 'stored') return result
    // The owner sees the request at its next write or heartbeat. If the owner is this process, trigger one now.
    await localOwnership(key)
      ?.extend()
      .catch(() => {}) // the request is stored, and the heartbeat reports an outage
    return 'asked'
  }

  async function requestRelease({ key, epoch, requests }: StoredSaga): Promise<undefined> {
    if (requests.some(({ id }) => id === 'release')) return
    await sendRequest(key, 'release', { kind: 'release' }, epoch)
  }

  const read = (key: string) => stored.find<SagaState | null, SagaEnd>(key)

  /** Stores a request that ends the attempts of the parked step, at a moment when none is running. */
  function resolveStep(
    key: string,
    body: SagaRequest,
    applies: (state: SagaState) => boolean,
  ): Result {
    return betweenAttempts(runtime, stored, key, async (decision: StoredSaga | undefined) => {
      const obstacle = findObstacle(decision)
      if (obstacle !== undefined) return obstacle
      const { state, epoch, requests } = decision as StoredSaga
      const opposite = body.kind === 'skip' ? 'roll-back' : 'skip'
      if (
        !applies(state as SagaState) ||
        requests.some((other) => Object(other.body).kind === opposite)
      )
        return 'not-parked'
      const result = await sendRequest(key, runtime.random.id('saga-request'), body, epoch)
      return result === 'absent' ? undefined : result
    })
  }

  return {
    async cancel(name, id, givenReason, applies = () => true) {
      const reason = toStoredReason(givenReason)
      const key = keyOf(name, id)
      const outcome = { status: 'cancelled', reason } as const
      const when = ({ status, state }: StoredSaga) =>
        status === 'open' && (!state || applies(state))
      for (;;) {
        const result = await sendRequest(key, 'cancel', { kind: 'cancel', reason }, undefined, when)
        if (result !== 'absent') return result
        const end: SagaEnd = { outcome, endedAtMs: runtime.clock.wallMs() }
        // Only if the saga still does not exist. One that has begun must be rolled back.
        const early = await stored.decide(key, end, { when: (decision) => decision === undefined })
        if (early) return early.won ? 'done' : 'ended'
      }
    },
    async retry(name, id) {
      const key = keyOf(name, id)
      const requestId = runtime.random.id('saga-request')
      return findObstacle(await read(key)) ?? sendRequest(key, requestId, { kind: 'retry' })
    },
    retryAll: (name) => retryAllParked(stored, prefixOf(name)),
    async skip(name, id, named) {
      const key = keyOf(name, id)
      // An attempt may finish this step meanwhile, and the next one must not be skipped in its place.
      const step = named ?? (await read(key))?.state?.parked?.step ?? ''
      return resolveStep(key, { kind: 'skip', step }, ({ parked }) => parked?.step === step)
    },
    rollBack(name, id, givenReason) {
      const reason = toStoredReason(givenReason)
      return resolveStep(keyOf(name, id), { kind: 'roll-back', reason }, isParkedAtPivot)
    },
    force(name, id, givenReason) {
      const reason = toStoredReason(givenReason)
      const key = keyOf(name, id)
      const outcome = { status: 'forced', reason } as const
      const force = async (found: StoredSaga | undefined): Promise<OperatorResult | undefined> => {
        const obstacle = findObstacle(found, true)
        if (obstacle === 'not-parked' && found?.state && isDeferred(found.state)) {
          // An owner keeps the saga during short backoffs.
          if (found.owner !== undefined) return requestRelease(found)
        } else if (obstacle !== undefined) return obstacle
        // With a large input, an executor expires it and then reports the end.
        const followUp = found?.state?.inputLength !== undefined
        const end: SagaEnd = { outcome, endedAtMs: runtime.clock.wallMs() }
        const forced = await stored.decide<SagaState | null, SagaEnd>(key, end, {
          when: (decision) => decision?.epoch === found?.epoch,
          followUp,
        })
        if (forced === undefined) return undefined
        if (forced.won && !followUp) reportEnded(observer, name, id, end)
        return forced.won ? 'done' : 'ended'
      }
      return betweenAttempts(runtime, stored, key, force)
    },
  }
}

/** @param allowsBlocked also accepts a saga whose definition has changed, for which no executor would handle a request. */
function findObstacle(
  decision: StoredSaga | undefined,
  allowsBlocked = false,
): OperatorResult | undefined {
  if (decision === undefined) return 'absent'
  if (decision.status !== 'open') return 'ended'
  const parked = parkedOf(decision.state, decision.epoch)
  return parked && (allowsBlocked || parked === decision.state?.parked) ? undefined : 'not-parked'
}
