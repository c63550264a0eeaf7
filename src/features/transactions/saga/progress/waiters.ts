/**
 * Lets callers wait for the end of a saga, or for its decision: the start of its rollback, or the success of its pivot.
 */
import {
  type AwaitedKeys,
  completionWaiters,
} from '../../../../core/primitives/decision/completion-waiters.ts'
import type { DecisionRunner } from '../../../../core/primitives/decision/decision-runner.ts'
import type { Decisions } from '../../../../core/primitives/decision/types.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { DefinitionRegistry } from '../definition-registry.ts'
import type { SagaEnd, SagaOwnership, SagaState, StoredOutcome } from '../state.ts'
import { isPending, mayHaveEffect } from '../transitions.ts'
import type { SagaEngine, SagaOutcome } from '../types.ts'
import { keyOf, listSteps, toSagaOutcome } from '../view.ts'

interface Progress {
  readonly state: SagaState | null
  readonly outcome?: SagaEnd | undefined
}

interface Decided {
  readonly state: SagaState | null
  readonly outcome: StoredOutcome
  readonly hasEnded: boolean
}

interface SagaWaiters extends Pick<SagaEngine, 'wait' | 'waitForDecision'> {
  readonly awaited: readonly AwaitedKeys[]
  result(name: string, id: string): Promise<SagaOutcome<unknown> | undefined>
  saved(ownership: SagaOwnership): void
  left(ownership: SagaOwnership): void
  close(): void
}

export function createSagaWaiters(
  runtime: Runtime,
  stored: Decisions,
  runner: DecisionRunner,
  registry: DefinitionRegistry,
): SagaWaiters {
  const find = (key: string) => stored.find<SagaState | null, SagaEnd>(key)
  const waitersFor = (reached: typeof endOf) =>
    completionWaiters({
      runtime,
      onPolling: runner.seekAwaited,
      isLocal(key) {
        const ownership = runner.owned(key) as SagaOwnership | undefined
        return ownership !== undefined && (reached === endOf || !reached(ownership))
      },
      read: (key) => find(key).then(reached),
    })
  const ends = waitersFor(endOf)
  const decisions = waitersFor(decisionOf)
  /** Each caller gets its own copy of the results. */
  const toOutcome = (decided: Decided, readerOf = registry.readerOf): SagaOutcome<unknown> =>
    toSagaOutcome(decided, decided.state, readerOf(decided.state))

  return {
    awaited: [ends, decisions],
    wait: (name, id, signal, readerOf) =>
      ends.wait(keyOf(name, id), signal).then((ended) => toOutcome(ended, readerOf)),
    async waitForDecision(name, id, signal, readerOf) {
      runner.detachFollowUps(keyOf(name, ''))
      const decided = await decisions.wait(keyOf(name, id), signal)
      const pending = decided.hasEnded ? [] : pendingSteps(decided.state as SagaState)
      return { ...toOutcome(decided, readerOf), pending }
    },
    async result(name, id) {
      const ended = endOf(await find(keyOf(name, id)))
      return ended && toOutcome(ended)
    },
    saved(ownership) {
      const decided = decisionOf(ownership)
      if (decided !== undefined) decisions.onFinished(ownership.key, decided)
    },
    left(ownership) {
      ends.onFinished(ownership.key, endOf(ownership))
      decisions.onFinished(ownership.key, decisionOf(ownership))
    },
    close() {
      ends.close()
      decisions.close()
    },
  }
}

function endOf(saga: Progress | undefined): Decided | undefined {
  return saga?.outcome && { state: saga.state, outcome: saga.outcome.outcome, hasEnded: true }
}

export function decisionOf(saga: Progress | undefined): Decided | undefined {
  if (!saga?.state || saga.outcome !== undefined) return endOf(saga)
  const { state } = saga
  const { cause, shape, steps } = state
  if (cause !== undefined)
    return { state, outcome: { status: 'compensated', cause }, hasEnded: false }
  const isCommitted = steps.some((step, index) => shape?.[index] === 'p' && !isPending(step))
  return isCommitted ? { state, outcome: { status: 'completed' }, hasEnded: false } : undefined
}

function pendingSteps({ direction, shape, steps }: SagaState): string[] {
  const pending =
    direction === 'forward'
      ? listSteps(steps).filter(isPending)
      : listSteps(steps.filter((_, index) => (shape?.[index] ?? 'c') === 'c')).filter(
          (step) => step.status === 'running' || mayHaveEffect(step),
        )
  return pending.map(({ name }) => name)
}
