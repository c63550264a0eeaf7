/**
 * The saga engine matches stored instances to registered definitions, and runs them on the decision runner. `SagaEngine`
 * states its guarantees.
 */

import { errorFields } from '../../errors/describe-error.ts'
import { ClosedError, InvalidArgumentError } from '../../errors.ts'
import { silentObserver } from '../../observability/observer.ts'
import { childSpanOptions, traceHeaders } from '../../observability/tracing/propagation.ts'
import { requireInteger, requireLength, requireText } from '../../ports/arguments.ts'
import type { StopOptions } from '../../ports/node.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import { completionWaiters } from '../../primitives/decision/completion-waiters.ts'
import { decisions, retainMsDefault } from '../../primitives/decision/decision.ts'
import {
  type Begun,
  type DecisionKind,
  decisionRunner,
} from '../../primitives/decision/decision-runner.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import type {
  RunOptions,
  SagaEngine,
  SagaEngineOptions,
  SagaHandle,
  SagaOutcome,
  SagaView,
} from './contract.ts'
import type { SagaDefinition } from './definition.ts'
import { definitions, isClaimable } from './definitions.ts'
import { block, execute } from './executor.ts'
import { inputLengthMax, joined, sagaInputs, validated } from './inputs.ts'
import { operator } from './operator.ts'
import type { SagaEnd, SagaOwnership, SagaState } from './state.ts'
import type { Execution } from './step-call.ts'
import { begin, begun } from './transitions.ts'
import {
  idOf,
  keyOf,
  outcomeOfEnd,
  prefixOf,
  sagaListing,
  sagaPrefix,
  sagaSnapshots,
  viewOf,
} from './view.ts'

type SagaKind = DecisionKind<SagaState, SagaEnd>

interface Ended {
  readonly outcome: SagaEnd
  readonly state: SagaState | null
}

export function sagaEngine(
  runtime: Runtime,
  records: RecordStore,
  options: SagaEngineOptions = {},
): SagaEngine {
  const { observer = silentObserver, concurrency = 16, ttlMs = 10_000 } = options
  const { retainMs = retainMsDefault, parked = () => {} } = options
  requireInteger('concurrency', concurrency, 1, 1_000)
  requireInteger('ttlMs', ttlMs, 100, 3_600_000)
  if (options.pollMs !== undefined) requireInteger('pollMs', options.pollMs, 10, 600_000)
  const stored = decisions(runtime, records, { retainMs })
  const inputs = sagaInputs(runtime, records, retainMs)
  const known = definitions(observer)
  const kinds = new Map<string, SagaKind>()
  let closed = false
  let born = 0

  const runner =
    options.runner ??
    decisionRunner({
      runtime,
      records,
      observer,
      retainMs,
      ...(options.pollMs === undefined ? {} : { lookMs: options.pollMs }),
    })
  runner.hearOfForeign(sagaPrefix, (due) =>
    known.passedOver(due as readonly { readonly state: SagaState }[]),
  )
  const snapshots = sagaSnapshots(observer, { runner, stored, known })
  const waits = completionWaiters({
    runtime,
    isLocal: (key) => runner.owned(key) !== undefined,
    read: readEnd,
  })

  /** Ids sort by time, so that concurrent sagas are adjacent in the store. */
  function newId(): string {
    born += 1
    const atMs = Math.floor(runtime.clock.wallMs()).toString(36)
    return `${atMs}-${runtime.identity.incarnation.slice(0, 12)}-${born.toString(36)}`
  }

  async function readEnd(key: string): Promise<Ended | undefined> {
    const found = await stored.find<SagaState | null, SagaEnd>(key)
    return found?.outcome && { outcome: found.outcome, state: found.state }
  }

  /** Each caller gets its own copy of the results. */
  const outcomeOf = ({ outcome, state }: Ended, readerOf = known.readerOf): SagaOutcome<unknown> =>
    outcomeOfEnd(outcome, state, readerOf(state))

  /** Lasts as long as the saga runs here. */
  async function work(own: SagaOwnership, isNew: boolean): Promise<void> {
    const fit = known.fitOf(own.state, own)
    if (fit === undefined) return // its lease expires, and a process that knows it takes over
    const { plan, change } = fit
    const id = idOf(own.key)
    const pauseHereMs = (plan.ttlMs ?? ttlMs) / 2
    const { deadlines } = runner
    const isDraining = (): boolean => runner.isDraining
    const shared = { runtime, observer, deadlines, inputs, isDraining, parked }
    const site: Execution = { ...shared, plan, id, pauseHereMs, nested: new Map() }
    const attributes = { saga: plan.name, id, version: plan.version, epoch: String(own.epoch) }
    try {
      const { kind } = await observer.span(
        `run ${plan.name}`,
        childSpanOptions(own.state, 'consumer', attributes),
        () => (change === undefined ? execute(site, own, isNew) : block(site, own, change)),
      )
      if (kind === 'ended' || kind === 'parked') snapshots.left(own)
    } catch (cause) {
      // The ownership was lost or the store is unavailable. The next owner resumes from the stored state.
      observer.event('sagaInterrupted', { saga: plan.name, id, ...errorFields(cause) })
      observer.count('sagasInterrupted', { saga: plan.name })
    }
  }

  async function storedInput(key: string | undefined): Promise<unknown> {
    const state = key && (await stored.find<SagaState | null, SagaEnd>(key))?.state
    return state ? inputs.of(key, state) : undefined
  }

  async function open(name: string, input: unknown, { id: given }: RunOptions): Promise<string> {
    if (closed) throw new ClosedError('the saga engine is closed')
    const plan = known.newest(name)
    const kind = kinds.get(name)
    if (kind === undefined) throw new InvalidArgumentError(`saga "${name}" is not defined`)
    const id = given ?? newId()
    requireText('id', id, 200)
    const text = plan.inputValues.stringify(input) ?? 'null'
    requireLength(`input of saga "${name}"`, text, inputLengthMax)
    const key = keyOf(name, id)
    const checked = plan.input && (await validated(plan, text, () => storedInput(given && key)))
    const kept = await inputs.keep(key, text)
    const attributes = { saga: name, id, version: plan.version }
    const opened = await observer.span(
      `begin ${name}`,
      { kind: 'producer', attributes },
      (span): Promise<Begun<SagaState | null, SagaEnd>> => {
        const nowMs = runtime.clock.wallMs()
        const state = begin(
          plan,
          { ...kept, ...(checked && { checked }), ...traceHeaders(span) },
          nowMs,
        )
        // If this process owns the saga from the start, the first intent goes into the same write.
        const stateOf = (isOwned: boolean): SagaState =>
          isOwned ? begun(state, { kind: 'run', index: 0 }, nowMs) : state
        return runner.open(kind, id, stateOf)
      },
    )
    if (opened.status === 'found') {
      await joined(inputs, plan, id, kept, opened.decision)
      return id
    }
    observer.event('sagaBegun', { saga: name, id, version: plan.version })
    return id
  }

  const wait: SagaEngine['wait'] = (name, id, signal, readerOf) =>
    waits.wait(keyOf(name, id), signal).then((ended) => outcomeOf(ended, readerOf))

  const act = operator({ runtime, observer }, stored, runner.owned)

  function handle<Input, Results>({ name, version }: SagaDefinition<Input, Results>) {
    const own: SagaHandle<Input, Results> = {
      name,
      version,
      begin: async (input, runOptions = {}) => ({ id: await open(name, input, runOptions) }),
      async run(input, runOptions = {}) {
        const id = await open(name, input, runOptions)
        return wait(name, id, runOptions.signal) as Promise<SagaOutcome<Results>>
      },
      wait: (id, signal) => wait(name, id, signal) as Promise<SagaOutcome<Results>>,
      async result(id) {
        const ended = await readEnd(keyOf(name, id))
        return ended && (outcomeOf(ended) as SagaOutcome<Results>)
      },
      cancel: (id, reason) => act.cancel(name, id, reason),
    }
    return own
  }

  async function close({ drainMs = 0 }: StopOptions = {}): Promise<void> {
    closed = true
    const ending = runner.drain()
    if (drainMs > 0) await settledWithin(runtime.timers, drainMs, ending)
    waits.close()
    snapshots.withdraw()
    await runner.close(new ClosedError('the saga engine was closed'))
  }

  return {
    register<Input, Results>(definition: SagaDefinition<Input, Results>) {
      const { name, steps } = definition
      if (steps.length === 0) throw new InvalidArgumentError(`saga "${name}" has no steps`)
      known.add(definition)
      const newest = known.newest(name)
      const kind: SagaKind = {
        prefix: prefixOf(name),
        concurrency: newest.concurrency ?? concurrency,
        ttlMs: newest.ttlMs ?? ttlMs,
        retainMs: newest.retainMs,
        accepts: (state, record) => isClaimable(known.fitOf(state, record), state, record.epoch),
        work,
        listingOf: sagaListing,
        left: ({ key, state, outcome }) => waits.onFinished(key, outcome && { outcome, state }),
      }
      kinds.set(name, kind)
      runner.add(kind)
      return handle<Input, Results>(definition)
    },
    start() {
      if (closed) throw new ClosedError('the saga engine is closed')
      runner.start()
    },
    async inspect(name, id) {
      const found = await stored.find<SagaState | null, SagaEnd>(keyOf(name, id))
      return found && viewOf(found)
    },
    wait,
    async list({ after, limit }): Promise<readonly SagaView[]> {
      const page = { prefix: sagaPrefix, after, limit }
      return (await stored.list<SagaState | null, SagaEnd>(page)).map(viewOf)
    },
    ...act,
    drain: runner.drain,
    close,
    [Symbol.asyncDispose]: close,
  }
}
