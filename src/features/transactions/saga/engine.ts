/**
 * The host of a node's sagas. It matches stored sagas to registered definitions, and `executor.ts` runs them.
 *
 * Guaranteed:
 * - A saga whose `begin` has returned either ends, or is parked and reported.
 * - A step's intent is durable before it is called, and its result before the next call.
 * - A rollback compensates, in reverse order, every step that took effect or may have.
 * - An id has one outcome while it is retained, and only one executor's writes are accepted.
 *
 * Not guaranteed:
 * - Isolation. Others see each step as it happens.
 * - That a step runs once. It must be idempotent by its id, and refuse that id after its compensation, as `participant` does.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { CapabilityMissingError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { childSpanOptions, traceHeaders } from '../../../core/observability/tracing/propagation.ts'
import { requireLength } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { DecisionRunner } from '../../../core/primitives/decision/decision-runner.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { canonicalJson } from '../../../core/values/canonical-json.ts'
import { embedText } from '../../../core/values/json/embedded.ts'
import { requireJsonForOthers } from '../../../core/values/json/encode.ts'
import { joinTypes } from '../../../core/values/json/text.ts'
import { publishOpenTransactions } from '../find-transactions/progress.ts'
import {
  type TransactionFamily,
  TransactionHost,
  type TransactionRecord,
  ttlMsDefault,
} from '../host/host.ts'
import { createHostPart, type HostedDefinition, type HostPart } from '../host/node-part.ts'
import type { BeginRequest } from '../host/run-methods.ts'
import { indexTags, keepIndexed } from '../host/tag-index.ts'
import { createGid } from '../steps/step-ids.ts'
import { withEarlyInput } from './calls/arguments.ts'
import type { SagaDefinition, SagaPlan } from './definition.ts'
import { matchPlan } from './definition-changes.ts'
import { blockOnChangedDefinition, execute } from './executor.ts'
import { inputLengthMax, joinExisting, SagaInputStore, validateInput } from './inputs.ts'
import { SagaOperator } from './operator.ts'
import { parkedMove } from './progress/parking.ts'
import type { SagaEnd, SagaOwnership, SagaState, StoredOutcome } from './state.ts'
import type { Execution } from './step-call.ts'
import { initialState, isPending, isRecovery, recordIntent } from './transitions.ts'
import { idOf, keyOf, sagaListing, sagaPrefix, toSnapshotEntry } from './view.ts'

const snapshotMax = 100

export interface DefinedSaga extends HostedDefinition {
  /** With the steps that have been added so far. */
  plan: SagaDefinition<unknown, unknown>
}

export interface DecidedSaga {
  readonly state: SagaState | null
  readonly outcome: StoredOutcome
  readonly hasEnded: boolean
}

export interface SagaPart extends HostPart<DefinedSaga, SagaEngine> {
  newId(): string
}

const sagas: TransactionFamily<SagaState, SagaEnd, DecidedSaga> = {
  prefix: sagaPrefix,
  section: 'sagas',
  endOf,
  decisionOf: (saga) => endOf(saga) ?? decisionIn(saga.state),
  reportUnclaimable(observer, definition, waiting) {
    observer.event('sagaUnclaimable', { definition, waiting })
    observer.count('sagasUnclaimable', { definition }, waiting)
  },
}

export function sagasOf(node: HoldfastNode): SagaPart {
  return node.part('sagas', 'sagas', {}, () => {
    const shared = decisionRunnerOf(node)
    const part: HostPart<DefinedSaga, SagaEngine> = createHostPart(
      node,
      'the saga engine',
      async (stopping) =>
        new SagaEngine(node, await shared.runner(), await node.port('records'), stopping),
    )
    return { ...part, newId: createIdGenerator(node.runtime) }
  })
}

export class SagaEngine extends TransactionHost<SagaPlan, SagaState, SagaEnd, DecidedSaga> {
  readonly operator: SagaOperator
  readonly #inputs: SagaInputStore
  readonly #stopping: AbortSignal

  constructor(
    node: HoldfastNode,
    runner: DecisionRunner,
    records: RecordStore,
    stopping: AbortSignal,
  ) {
    super(node, runner, records, sagas)
    this.operator = new SagaOperator(node, this.log, runner)
    this.#inputs = new SagaInputStore(node.runtime, records)
    this.#stopping = stopping
  }

  register({ name, plan }: DefinedSaga): void {
    if (plan.steps.length === 0) throw new InvalidArgumentError(`saga "${name}" has no steps`)
    this.plans.set(plan)
    const newest = this.plans.newest(name)
    this.resumeParkedOnce(name, newest.parkedRetryMs, (state) => this.#isOverdue(state))
    this.addKind(name, {
      concurrency: newest.concurrency,
      ttlMs: newest.ttlMs,
      retainMs: newest.retainMs,
      groupsCommits: newest.steps.some(({ remote }) => remote),
      listingOf: sagaListing,
      isRecovery,
      accepts: (state, record) => {
        const match = matchPlan(this.plans, state, record)
        if (match === undefined) return false
        // A saga whose definition has changed is claimed once, to record that it is blocked.
        return match.change === undefined || state.blocked?.epoch !== record.epoch
      },
      work: (ownership, isNew) => this.#work(ownership, isNew),
    })
    publishOpenTransactions(this.node)
    if (!this.#stopping.aborted) this.runner.start()
  }

  /**
   * Stores a saga of the highest version, or joins the one with this id.
   * @throws {KeyReusedError} the id was used with other input.
   */
  async begin(
    name: string,
    id: string,
    input: unknown,
    request: BeginRequest,
  ): Promise<{ readonly id: string }> {
    const { runtime, observer, namespace } = this.node
    const { records } = this.context
    const { tags, isAwaited } = request
    const plan = this.plans.newest(name)
    const { version } = plan
    const key = keyOf(name, id)
    const text = encodeInput(plan, input)
    const unsafe = unsafeCalleeError(plan, records)
    // A repeated call still joins its saga.
    if (unsafe !== undefined && (await this.log.find(key)) === undefined) throw unsafe
    const readExisting = async () => (request.id === undefined ? undefined : this.#readInput(key))
    const checked = plan.input && (await validateInput(plan, text, readExisting))
    const gid = createGid(runtime, records, () => [
      namespace,
      'saga',
      name,
      id,
      canonicalJson('input', JSON.parse(text), inputLengthMax),
    ])
    if (tags) await indexTags(this.context, key, tags)
    const inputRef = await this.#inputs.store(key, text)
    const spanOptions = { kind: 'producer', attributes: { saga: name, id, version } } as const
    const opened = await observer.span(`begin ${name}`, spanOptions, (span) => {
      const fields = {
        ...inputRef,
        gid,
        ...(tags && { tags }),
        ...(checked && { checked }),
        ...traceHeaders(span),
      }
      const state = initialState(plan, fields, runtime.clock.wallMs())
      // If this process owns the saga from the start, the first intent goes into the same write.
      const stateOf = (isOwned: boolean) => (isOwned ? withFirstIntent(plan, state, text) : state)
      const kind = { prefix: this.prefixOf(name) }
      return this.runner.open<SagaState | null, SagaEnd>(kind, id, stateOf, 0, isAwaited)
    })
    if (opened.status === 'found')
      await joinExisting(this.#inputs, plan, id, inputRef, opened.decision)
    else observer.event('sagaBegun', { saga: name, id, version })
    return { id }
  }

  protected async drain(drainMs: number): Promise<void> {
    const drained = this.runner.drain()
    if (drainMs > 0) await settledWithin(this.node.runtime.timers, drainMs, drained)
  }

  protected snapshot(unclaimable: Readonly<Record<string, number>>): object {
    const owned = this.runner.running().filter(({ key }) => key.startsWith(sagaPrefix))
    const running = (owned as SagaOwnership[]).slice(0, snapshotMax).map(toSnapshotEntry)
    return { running, unclaimable }
  }

  /** Lasts as long as the saga runs here. */
  async #work(ownership: SagaOwnership, isNew: boolean): Promise<void> {
    const match = matchPlan(this.plans, ownership.state, ownership)
    if (match === undefined) return // its lease expires, and a process that knows it takes over
    const { observer } = this.node
    const { plan, change } = match
    const execution = this.#createExecution(plan, ownership)
    const { id } = execution
    const attributes = {
      saga: plan.name,
      id,
      version: plan.version,
      epoch: String(ownership.epoch),
    }
    const spanOptions = childSpanOptions(ownership.state, 'consumer', attributes)
    try {
      await observer.span(`run ${plan.name}`, spanOptions, () =>
        change === undefined
          ? execute(execution, ownership, isNew)
          : blockOnChangedDefinition(execution, ownership, change),
      )
    } catch (cause) {
      // The ownership was lost or the store is unavailable. The next owner resumes from the stored state.
      observer.event('sagaInterrupted', { saga: plan.name, id, ...errorFields(cause) })
      observer.count('sagasInterrupted', { saga: plan.name })
    }
    if (ownership.state.tags) await keepIndexed(this.context, ownership.key, ownership.state)
  }

  #createExecution(plan: SagaPlan, ownership: SagaOwnership): Execution {
    const { node, runner } = this
    const { key } = ownership
    const id = idOf(key)
    // It stays true even if a caller starts to wait, because a batch may have skipped items by then.
    let isLeaving = false
    return {
      runtime: node.runtime,
      observer: node.observer,
      deadlines: runner.deadlines,
      inputs: this.#inputs,
      plan,
      id,
      localWaitMaxMs: (plan.ttlMs ?? ttlMsDefault) / 2,
      nested: new Map(),
      isDraining() {
        isLeaving ||= runner.mustRelease(key)
        return isLeaving
      },
      interruptIfClosed: (error) => runner.interruptIfClosed(key, error),
      hasSlot: (state) => decisionIn(state) === undefined || runner.beginFollowUp(key),
      onSaved: () => this.announceDecision(ownership),
      onParked: (step) => node.emit('transactionParked', { name: plan.name, id, step }),
    }
  }

  async #readInput(key: string): Promise<unknown> {
    const saga = await this.log.find<SagaState | null, SagaEnd>(key)
    return saga?.state ? this.#inputs.load(key, saga.state) : undefined
  }

  #isOverdue(state: SagaState): boolean | undefined {
    const plan = matchPlan(this.plans, state, { requests: [] })?.plan
    if (plan === undefined) return undefined
    const isLate = (state.parked?.retryAtMs ?? 0) < this.node.runtime.clock.wallMs()
    return isLate && parkedMove(plan, state) !== undefined
  }
}

function endOf({ state, outcome }: TransactionRecord<SagaState, SagaEnd>): DecidedSaga | undefined {
  return outcome && { state, outcome: outcome.outcome, hasEnded: true }
}

/** A saga is decided once its rollback has begun, or its pivot has taken effect. */
function decisionIn(state: SagaState | null): DecidedSaga | undefined {
  if (state === null) return undefined
  const { cause, shape, steps } = state
  if (cause !== undefined)
    return { state, outcome: { status: 'compensated', cause }, hasEnded: false }
  const isCommitted = steps.some((step, index) => shape?.[index] === 'p' && !isPending(step))
  return isCommitted ? { state, outcome: { status: 'completed' }, hasEnded: false } : undefined
}

function encodeInput(
  { name, steps, input: schema, inputValues }: SagaPlan,
  input: unknown,
): string {
  const subject = `input of saga "${name}"`
  const isSentOn = steps.some((step) => step.remote && !step.derive && !step.scopes)
  if (isSentOn && !schema) requireJsonForOthers(subject, input)
  const text = joinTypes(inputValues.stringify(input) ?? { text: 'null' })
  requireLength(subject, text, inputLengthMax)
  return text
}

/**
 * If the store loses the start of a rollback, the saga goes forward again. A `branch` then refuses the step that it has
 * compensated. DTM's barrier reports success, so the saga would commit without that step's effect. Only the response of a
 * callee shows whether it is a `branch`.
 */
function unsafeCalleeError(
  { name, steps }: SagaPlan,
  { capabilities }: RecordStore,
): CapabilityMissingError | undefined {
  if (capabilities.forgets === 'never') return undefined
  const foreign = steps.find(
    ({ compensate, remote }) => compensate === 'remote' && remote?.reportsState?.() === false,
  )
  if (foreign === undefined) return undefined
  return new CapabilityMissingError(
    `step "${foreign.name}" of saga "${name}" calls a service that is no branch(), so the saga needs records that are never forgotten, and this engine forgets ${capabilities.forgets}; name another one: holdfast({ records: … })`,
    { details: { port: 'records', property: 'forgets' } },
  )
}

function withFirstIntent(plan: SagaPlan, state: SagaState, inputText: string): SagaState {
  const intent = recordIntent(state, { kind: 'run', index: 0 }, state.startedAtMs)
  if (plan.steps[0]?.derive === undefined) return intent
  return withEarlyInput({ plan, nested: new Map() }, intent, 0, state.input ?? embedText(inputText))
}

/** Ids sort by time, so that concurrent sagas are adjacent in the store. */
function createIdGenerator({ clock, identity }: Runtime): () => string {
  let count = 0
  return () => {
    count += 1
    const atMs = Math.floor(clock.wallMs()).toString(36)
    return `${atMs}-${identity.incarnation.slice(0, 12)}-${count.toString(36)}`
  }
}
