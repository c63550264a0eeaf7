/**
 * Operator actions on a saga. They never change the steps directly. A request is stored in the record and the owner acts on
 * it, so the state keeps a single writer.
 */

import { toStoredReason } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { DecisionRunner } from '../../../core/primitives/decision/decision-runner.ts'
import type { Decisions } from '../../../core/primitives/decision/types.ts'
import { betweenAttempts, retryAllParked, storeRequest } from '../host/parking.ts'
import { reportEnded } from './executor.ts'
import { isDeferred } from './progress/partial-results.ts'
import { parkedOf, type SagaEnd, type SagaRequest, type SagaState } from './state.ts'
import { isParkedAtPivot } from './transitions.ts'
import { keyOf, prefixOf, type StoredSaga } from './view.ts'

/**
 * `asked`: the request is stored for the executor, which may find it too late. `done`: it has taken effect. `not-parked`: the
 * saga is not parked, or not at that step. `full`: too many requests are pending.
 */
export type OperatorResult = 'asked' | 'done' | 'not-parked' | 'ended' | 'absent' | 'full'

export class SagaOperator {
  readonly #node: HoldfastNode
  readonly #log: Decisions
  readonly #runner: DecisionRunner

  constructor(node: HoldfastNode, log: Decisions, runner: DecisionRunner) {
    this.#node = node
    this.#log = log
    this.#runner = runner
  }

  /**
   * Rolls the saga back, unless its pivot has begun. Cancelling an unknown id prevents it from starting.
   * @param applies checked atomically with the request. If it returns `false`, the result is `ended`.
   */
  async cancel(
    name: string,
    id: string,
    givenReason: string,
    applies: (state: SagaState) => boolean,
  ): Promise<OperatorResult> {
    const reason = toStoredReason(givenReason)
    const key = keyOf(name, id)
    const when = ({ status, state }: StoredSaga) => status === 'open' && (!state || applies(state))
    for (;;) {
      const result = await this.#request(key, 'cancel', { kind: 'cancel', reason }, undefined, when)
      if (result !== 'absent') return result
      // Only if the saga still does not exist. One that has begun must be rolled back.
      const early = await this.#log.decide(key, this.#endNow({ status: 'cancelled', reason }), {
        when: (decision) => decision === undefined,
      })
      if (early) return early.won ? 'done' : 'ended'
    }
  }

  /** Lets a parked saga try again. */
  async retry(name: string, id: string): Promise<OperatorResult> {
    const key = keyOf(name, id)
    const requestId = this.#newRequestId()
    return findObstacle(await this.#read(key)) ?? this.#request(key, requestId, { kind: 'retry' })
  }

  retryAll(name: string): Promise<number> {
    return retryAllParked(this.#log, prefixOf(name))
  }

  /** Continues a parked saga as if its parked step had succeeded. If a step is named, the saga must be parked there. */
  async skip(name: string, id: string, named?: string): Promise<OperatorResult> {
    const key = keyOf(name, id)
    // An attempt may finish this step meanwhile, and the next one must not be skipped in its place.
    const step = named ?? (await this.#read(key))?.state?.parked?.step ?? ''
    return this.#resolveStep(key, { kind: 'skip', step }, ({ parked }) => parked?.step === step)
  }

  /** Rolls back a saga that is parked at its pivot, which the operator knows not to have taken effect. */
  rollBack(name: string, id: string, givenReason: string): Promise<OperatorResult> {
    const reason = toStoredReason(givenReason)
    return this.#resolveStep(keyOf(name, id), { kind: 'roll-back', reason }, isParkedAtPivot)
  }

  /** Ends a saga that is parked, blocked or deferred in its current state. The operator must repair any inconsistency. */
  force(name: string, id: string, givenReason: string): Promise<OperatorResult> {
    const reason = toStoredReason(givenReason)
    const key = keyOf(name, id)
    return betweenAttempts(
      this.#node.runtime,
      this.#log,
      key,
      async (saga: StoredSaga | undefined) => {
        if (saga === undefined) return 'absent'
        if (saga.status !== 'open') return 'ended'
        const { state, epoch, owner } = saga
        if (parkedOf(state, epoch) === undefined) {
          if (!state || !isDeferred(state)) return 'not-parked'
          // An owner keeps the saga during short backoffs.
          if (owner !== undefined) return this.#requestRelease(saga)
        }
        // With a large input, an executor expires it and then reports the end.
        const followUp = state?.inputLength !== undefined
        const end = this.#endNow({ status: 'forced', reason })
        const forced = await this.#log.decide<SagaState | null, SagaEnd>(key, end, {
          when: (decision) => decision?.epoch === epoch,
          followUp,
        })
        if (forced === undefined) return undefined
        if (forced.won && !followUp) reportEnded(this.#node.observer, name, id, end)
        return forced.won ? 'done' : 'ended'
      },
    )
  }

  /** Stores a request that ends the attempts of the parked step, at a moment when none is running. */
  #resolveStep(
    key: string,
    body: SagaRequest,
    applies: (state: SagaState) => boolean,
  ): Promise<OperatorResult> {
    return betweenAttempts(
      this.#node.runtime,
      this.#log,
      key,
      async (saga: StoredSaga | undefined) => {
        const obstacle = findObstacle(saga)
        if (obstacle !== undefined) return obstacle
        const { state, epoch, requests } = saga as StoredSaga
        const opposite = body.kind === 'skip' ? 'roll-back' : 'skip'
        const isContradicted = requests.some((other) => Object(other.body).kind === opposite)
        if (isContradicted || !applies(state as SagaState)) return 'not-parked'
        const result = await this.#request(key, this.#newRequestId(), body, epoch)
        // `absent` means that the epoch has changed, because an attempt has begun.
        return result === 'absent' ? undefined : result
      },
    )
  }

  async #requestRelease({ key, epoch, requests }: StoredSaga): Promise<undefined> {
    if (requests.some(({ id }) => id === 'release')) return
    await this.#request(key, 'release', { kind: 'release' }, epoch)
  }

  async #request(
    key: string,
    id: string,
    body: SagaRequest,
    epoch?: number,
    when?: (saga: StoredSaga) => boolean,
  ): Promise<OperatorResult> {
    const result = await storeRequest(this.#log, this.#runner, key, { id, body }, epoch, when)
    if (result === 'stored') return 'asked'
    return result === 'settled' ? 'ended' : result
  }

  #read(key: string): Promise<StoredSaga | undefined> {
    return this.#log.find(key)
  }

  #newRequestId(): string {
    return this.#node.runtime.random.id('saga-request')
  }

  #endNow(outcome: SagaEnd['outcome']): SagaEnd {
    return { outcome, endedAtMs: this.#node.runtime.clock.wallMs() }
  }
}

/** Why no executor would act on a request for the parked step, if there is a reason. */
function findObstacle(saga: StoredSaga | undefined): OperatorResult | undefined {
  if (saga === undefined) return 'absent'
  if (saga.status !== 'open') return 'ended'
  const isBlocked = saga.state?.blocked?.epoch === saga.epoch
  return saga.state?.parked === undefined || isBlocked ? 'not-parked' : undefined
}
