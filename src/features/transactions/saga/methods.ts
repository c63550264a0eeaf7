/**
 * The methods of a saga that act on its runs. They check their arguments, and call the engine.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'
import { requireText, toStoredReason } from '../../../core/options/arguments.ts'
import type { Durable, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import type { OperatorActions } from '../coordinator/operator.ts'
import { type BeginRequest, createRunMethods } from '../host/run-methods.ts'
import type { ResultReader } from '../steps/step-record.ts'
import { isCancellable } from './definition-changes.ts'
import { type DefinedSaga, sagasOf } from './engine.ts'
import type { OperatorResult, SagaOperator } from './operator.ts'
import type { SagaState } from './state.ts'
import { keyOf, pendingSteps, type StoredSaga, toDurableView, toEnd } from './view.ts'

interface SagaMethods extends Durable<unknown, End<unknown>>, OperatorActions {
  rollBack(id: string, reason: string): Promise<boolean>
}

export function createSagaMethods(node: HoldfastNode, defined: DefinedSaga): SagaMethods {
  const { name, version } = defined
  const part = sagasOf(node)
  const { definitions, newId } = part
  const { admit, inOrder, hasCallInFlight } = decisionRunnerOf(node)

  /** Looks steps up by name, because this process may lack the version of the state. */
  function readerOf(state: SagaState | null): ResultReader {
    const { steps, inputValues } = (definitions.get(name, state?.version ?? version) ?? defined)
      .plan
    return (stored, stepName) => {
      const values = steps.find((step) => step.name === stepName)?.resultValues ?? inputValues
      return values.decode(stored)
    }
  }

  async function begin(input: unknown, request: BeginRequest): Promise<{ readonly id: string }> {
    const { id = newId() } = request
    // No other call can have a new id.
    const key = request.id === undefined ? undefined : `${name}/${id}`
    const inTurn = <Result>(write: () => Promise<Result>): Promise<Result> =>
      key === undefined ? write() : inOrder(key, write)
    // A reload may have replaced this definition.
    const engine = definitions.get(name, version)?.isComplete ? part.open.current : undefined
    const mustWait = key !== undefined && hasCallInFlight(key)
    if (engine !== undefined && !mustWait)
      return inTurn(() => engine.begin(name, id, input, request))
    // Copied now, since the caller may change it while this call waits.
    const { inputValues } = definitions.newest(name).plan
    const copy = inputValues.decode(inputValues.encode(input))
    return inTurn(async () => (await part.activate(name)).begin(name, id, copy, request))
  }

  async function read(id: string): Promise<StoredSaga | undefined> {
    return decisions(node.runtime, await node.port('records')).find(keyOf(name, id))
  }

  /** @returns whether the action was accepted. @throws {LimitExceededError} */
  async function operate(
    id: string,
    action: (operator: SagaOperator) => Promise<OperatorResult>,
  ): Promise<boolean> {
    const result = await action((await part.open()).operator)
    if (result !== 'full') return result === 'asked' || result === 'done'
    throw new LimitExceededError(
      `too many operator requests are pending for saga "${name}" with id "${id}"`,
    )
  }

  async function cancel(id: string, reason: string): Promise<boolean> {
    const applies = (state: SagaState) =>
      isCancellable(definitions.get(name, state.version)?.plan, state)
    const saga = await read(id)
    if (saga?.status === 'open' && saga.state && !applies(saga.state)) return false
    return operate(id, (operator) => operator.cancel(name, id, reason, applies))
  }

  return {
    ...createRunMethods(node, {
      name,
      label: `saga "${name}"`,
      part,
      newId,
      begin: (input, request) => admit(() => begin(input, request)),
      toEnd: ({ state, outcome }) => toEnd(state, outcome, readerOf(state)),
      pendingOf: ({ state, hasEnded }) => (hasEnded ? [] : pendingSteps(state as SagaState)),
    }),
    async find(id) {
      requireText('id', id, 200)
      const saga = await read(id)
      return saga && toDurableView(saga, readerOf(saga.state))
    },
    async cancel(id, givenReason) {
      requireText('id', id, 200)
      const reason = toStoredReason(givenReason)
      return inOrder(`${name}/${id}`, () => cancel(id, reason))
    },
    async retry(id) {
      requireText('id', id, 200)
      return operate(id, (operator) => operator.retry(name, id))
    },
    retryAll: async () => (await part.open()).operator.retryAll(name),
    async skip(id, step) {
      requireText('id', id, 200)
      if (step !== undefined) requireText('step', step, 105)
      return operate(id, (operator) => operator.skip(name, id, step))
    },
    async rollBack(id, givenReason) {
      requireText('id', id, 200)
      const reason = toStoredReason(givenReason)
      return operate(id, (operator) => operator.rollBack(name, id, reason))
    },
    async force(id, givenReason) {
      requireText('id', id, 200)
      const reason = toStoredReason(givenReason)
      return operate(id, (operator) => operator.force(name, id, reason))
    },
  }
}
