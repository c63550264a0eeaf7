/**
 * The saga engine matches stored instances to registered definitions, and runs them on the decision runner. `SagaEngine`
 * states its guarantees.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { ClosedError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { childSpanOptions, traceHeaders } from '../../../core/observability/tracing/propagation.ts'
import { requireLength, requireText } from '../../../core/options/arguments.ts'
import type { StopOptions } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { decisions, retainMsDefault } from '../../../core/primitives/decision/decision.ts'
import type { Begun, DecisionKind } from '../../../core/primitives/decision/decision-runner.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { canonicalJson } from '../../../core/values/canonical-json.ts'
import { embedText } from '../../../core/values/json/embedded.ts'
import { requireJsonForOthers } from '../../../core/values/json/encode.ts'
import { joinTypes } from '../../../core/values/json/text.ts'
import { resumeParked } from '../steps/parking.ts'
import { createGid } from '../steps/step-ids.ts'
import { indexTags, keepIndexed } from '../steps/tag-index.ts'
import { withEarlyInput } from './calls/arguments.ts'
import type { SagaDefinition, SagaPlan } from './definition.ts'
import { createDefinitionRegistry, isClaimable } from './definition-registry.ts'
import { blockOnChangedDefinition, execute } from './executor.ts'
import { createInputStore, inputLengthMax, joinExisting, validateInput } from './inputs.ts'
import { unsafeCalleeError } from './lost-rollbacks.ts'
import { createOperatorActions } from './operator.ts'
import { parkedMove } from './progress/parking.ts'
import { createSagaWaiters, decisionOf } from './progress/waiters.ts'
import type { SagaEnd, SagaOwnership, SagaState } from './state.ts'
import type { Execution } from './step-call.ts'
import { initialState, isRecovery, recordIntent } from './transitions.ts'
import type {
  RunOptions,
  SagaEngine,
  SagaEngineOptions,
  SagaHandle,
  SagaOutcome,
  SagaView,
} from './types.ts'
import {
  idOf,
  keyOf,
  prefixOf,
  publishSagaSnapshot,
  sagaListing,
  sagaPrefix,
  toSagaView,
} from './view.ts'

type SagaKind = DecisionKind<SagaState, SagaEnd>

const concurrencyDefault = 16
const ttlMsDefault = 10_000

export function createSagaEngine(
  runtime: Runtime,
  records: RecordStore,
  options: SagaEngineOptions,
): SagaEngine {
  const { observer, namespace, runner, newId, parked } = options
  const stored = decisions(runtime, records, { retainMs: retainMsDefault })
  const inputs = createInputStore(runtime, records, retainMsDefault)
  const registry = createDefinitionRegistry(observer, options.replaces)
  const kinds = new Map<string, SagaKind>()
  let closed = false

  runner.hearOfForeign(sagaPrefix, (due) =>
    registry.reportUnclaimable(due as readonly { readonly state: SagaState }[]),
  )
  const withdrawSnapshot = publishSagaSnapshot(observer, runner, registry)
  const waiters = createSagaWaiters(runtime, stored, runner, registry)
  const { wait, waitForDecision, saved } = waiters

  /** Lasts as long as the saga runs here. */
  async function runSaga(ownership: SagaOwnership, isNew: boolean): Promise<void> {
    const match = registry.matchPlan(ownership.state, ownership)
    if (match === undefined) return // its lease expires, and a process that knows it takes over
    const { plan, change } = match
    const id = idOf(ownership.key)
    const localWaitMaxMs = (plan.ttlMs ?? ttlMsDefault) / 2
    const { deadlines } = runner
    // It stays true even if a caller starts to wait, because a batch may have skipped items by then.
    let isLeaving = false
    const isDraining = (): boolean => (isLeaving ||= runner.mustRelease(ownership.key))
    const execution: Execution = {
      runtime,
      observer,
      deadlines,
      inputs,
      isDraining,
      interruptIfClosed: (error) => runner.interruptIfClosed(ownership.key, error),
      hasSlot: (state) => !decisionOf({ state }) || runner.beginFollowUp(ownership.key),
      parked,
      saved,
      plan,
      id,
      localWaitMaxMs,
      nested: new Map(),
    }
    const attributes = {
      saga: plan.name,
      id,
      version: plan.version,
      epoch: String(ownership.epoch),
    }
    try {
      await observer.span(
        `run ${plan.name}`,
        childSpanOptions(ownership.state, 'consumer', attributes),
        () =>
          change === undefined
            ? execute(execution, ownership, isNew)
            : blockOnChangedDefinition(execution, ownership, change),
      )
    } catch (cause) {
      // The ownership was lost or the store is unavailable. The next owner resumes from the stored state.
      observer.event('sagaInterrupted', { saga: plan.name, id, ...errorFields(cause) })
      observer.count('sagasInterrupted', { saga: plan.name })
    }
    const { key, state } = ownership
    if (state.tags) await keepIndexed({ runtime, records, observer }, key, state)
  }

  async function readStoredInput(key: string | undefined): Promise<unknown> {
    const state = key && (await stored.find<SagaState | null, SagaEnd>(key))?.state
    return state ? inputs.load(key, state) : undefined
  }

  async function open(
    name: string,
    input: unknown,
    { id: requestedId, tags, isAwaited }: RunOptions,
  ): Promise<string> {
    const plan = registry.newest(name)
    const kind = kinds.get(name)
    if (kind === undefined) throw new InvalidArgumentError(`saga "${name}" is not defined`)
    const id = requestedId ?? newId()
    requireText('id', id, 200)
    const isSentOn = plan.steps.some((step) => step.remote && !step.derive && !step.scopes)
    if (isSentOn && !plan.input) requireJsonForOthers(`input of saga "${name}"`, input)
    const text = joinTypes(plan.inputValues.stringify(input) ?? { text: 'null' })
    requireLength(`input of saga "${name}"`, text, inputLengthMax)
    const key = keyOf(name, id)
    const unsafe = unsafeCalleeError(plan, records)
    // A repeated call still joins its saga.
    if (unsafe !== undefined && (await stored.find(key)) === undefined) throw unsafe
    const checked =
      plan.input && (await validateInput(plan, text, () => readStoredInput(requestedId && key)))
    const gid = createGid(runtime, records, () => [
      namespace,
      'saga',
      name,
      id,
      canonicalJson('input', JSON.parse(text), inputLengthMax),
    ])
    if (tags) await indexTags({ runtime, records }, key, tags)
    const inputRef = await inputs.store(key, text)
    const attributes = { saga: name, id, version: plan.version }
    const opened = await observer.span(
      `begin ${name}`,
      { kind: 'producer', attributes },
      (span): Promise<Begun<SagaState | null, SagaEnd>> => {
        const nowMs = runtime.clock.wallMs()
        const state = initialState(
          plan,
          {
            ...inputRef,
            gid,
            ...(tags && { tags }),
            ...(checked && { checked }),
            ...traceHeaders(span),
          },
          nowMs,
        )
        // If this process owns the saga from the start, the first intent goes into the same write.
        const stateOf = (isOwned: boolean): SagaState =>
          isOwned ? withFirstIntent(plan, state, text) : state
        return runner.open(kind, id, stateOf, 0, isAwaited)
      },
    )
    if (opened.status === 'found') {
      await joinExisting(inputs, plan, id, inputRef, opened.decision)
      return id
    }
    observer.event('sagaBegun', { saga: name, id, version: plan.version })
    return id
  }

  function isOverdue(state: SagaState): boolean | undefined {
    const plan = registry.matchPlan(state, { requests: [] })?.plan
    if (plan === undefined) return undefined
    const isLate = (state.parked?.retryAtMs ?? 0) < runtime.clock.wallMs()
    return isLate && parkedMove(plan, state) !== undefined
  }

  const actions = createOperatorActions({ runtime, observer }, stored, runner.owned)

  function createHandle<Input, Results>({ name, version }: SagaPlan): SagaHandle<Input, Results> {
    return {
      name,
      version,
      begin: async (input, runOptions = {}) => ({ id: await open(name, input, runOptions) }),
      async run(input, runOptions = {}) {
        const id = await open(name, input, runOptions)
        return wait(name, id, runOptions.signal) as Promise<SagaOutcome<Results>>
      },
      wait: (id, signal) => wait(name, id, signal) as Promise<SagaOutcome<Results>>,
      result: (id) => waiters.result(name, id) as Promise<SagaOutcome<Results> | undefined>,
      cancel: (id, reason) => actions.cancel(name, id, reason),
    }
  }

  async function close({ drainMs = 0 }: StopOptions = {}): Promise<void> {
    closed = true
    const ending = runner.drain()
    if (drainMs > 0) await settledWithin(runtime.timers, drainMs, ending)
    waiters.close()
    withdrawSnapshot()
    await runner.close(new ClosedError('the saga engine was closed'))
  }

  return {
    register<Input, Results>(definition: SagaDefinition<Input, Results>) {
      const { name, steps } = definition
      if (steps.length === 0) throw new InvalidArgumentError(`saga "${name}" has no steps`)
      registry.add(definition)
      const newest = registry.newest(name)
      const kind: SagaKind = {
        prefix: prefixOf(name),
        concurrency: newest.concurrency ?? concurrencyDefault,
        ttlMs: newest.ttlMs ?? ttlMsDefault,
        retainMs: newest.retainMs,
        accepts: (state, record) =>
          isClaimable(registry.matchPlan(state, record), state, record.epoch),
        isRecovery,
        // The node admits or refuses the calls of its engine.
        opensWhileDraining: true,
        groupsCommits: newest.steps.some(({ remote }) => remote),
        work: runSaga,
        listingOf: sagaListing,
        waiters: waiters.awaited,
        left: waiters.left,
      }
      if (!kinds.has(name))
        resumeParked(
          { runtime, records, observer },
          runner,
          kind.prefix,
          newest.parkedRetryMs,
          isOverdue,
        )
      kinds.set(name, kind)
      runner.add(kind)
      return createHandle<Input, Results>(definition)
    },
    start() {
      if (closed) throw new ClosedError('the saga engine is closed')
      runner.start()
    },
    async inspect(name, id) {
      const decision = await stored.find<SagaState | null, SagaEnd>(keyOf(name, id))
      return decision && toSagaView(decision)
    },
    wait,
    waitForDecision,
    async list({ after, limit }): Promise<readonly SagaView[]> {
      const page = { prefix: sagaPrefix, after, limit }
      return (await stored.list<SagaState | null, SagaEnd>(page)).map(toSagaView)
    },
    ...actions,
    drain: runner.drain,
    close,
    [Symbol.asyncDispose]: close,
  }
}

function withFirstIntent(plan: SagaPlan, state: SagaState, inputText: string): SagaState {
  const intent = recordIntent(state, { kind: 'run', index: 0 }, state.startedAtMs)
  if (plan.steps[0]?.derive === undefined) return intent
  return withEarlyInput({ plan, nested: new Map() }, intent, 0, state.input ?? embedText(inputText))
}

/** Ids sort by time, so that concurrent sagas are adjacent in the store. */
export function createIdGenerator({ clock, identity }: Runtime): () => string {
  let count = 0
  return () => {
    count += 1
    const atMs = Math.floor(clock.wallMs()).toString(36)
    return `${atMs}-${identity.incarnation.slice(0, 12)}-${count.toString(36)}`
  }
}
