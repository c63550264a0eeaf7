/**
 * The saga engine: definitions on one side, stored instances on the other, and the runner of decisions in between,
 * which executes here what this process can. See `contract.ts` for what it promises.
 */

import { errorFields } from '../../errors/describe-error.ts'
import { ClosedError, InvalidArgumentError, KeyReusedError } from '../../errors.ts'
import { silentObserver } from '../../observability/observer.ts'
import { causedBy, traceHeaders } from '../../observability/tracing/propagation.ts'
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
import { checkInput, type InputCheck } from '../steps/checked-input.ts'
import type {
  RunOptions,
  SagaEngine,
  SagaEngineOptions,
  SagaHandle,
  SagaOutcome,
  SagaView,
} from './contract.ts'
import type { SagaDefinition, SagaPlan } from './definition.ts'
import { definitions } from './definitions.ts'
import { block, type Execution, execute, type SagaOwnership } from './executor.ts'
import { inputLengthMax, isSameInput, type SagaInputs, sagaInputs } from './inputs.ts'
import { operator } from './operator.ts'
import type { SagaEnd, SagaState } from './state.ts'
import { begin, begun } from './transitions.ts'
import { idOf, keyOf, outcomeOfEnd, prefixOf, type StoredSaga, sagaPrefix, viewOf } from './view.ts'

type SagaKind = DecisionKind<SagaState, SagaEnd>

interface Ended {
  readonly outcome: SagaEnd
  readonly state: SagaState | null
}

const snapshotMax = 100
/** Ended sagas kept in memory, for the console. */
const recentMax = 50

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
  const recent: StoredSaga[] = []
  let closed = false
  let isRereading = false
  /** Sagas that were begun here without an id. */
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
  const waits = completionWaiters({
    runtime,
    isHere: (key) => runner.owned(key) !== undefined,
    read: readEnd,
  })

  /** In order of birth: those that run at the same time lie side by side in the store. */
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
    const site: Execution = {
      runtime,
      observer,
      deadlines,
      inputs,
      plan,
      id,
      pauseHereMs,
      isDraining,
      parked,
      nested: new Map(),
    }
    const attributes = { saga: plan.name, id, version: plan.version, epoch: String(own.epoch) }
    try {
      const { kind } = await observer.span(
        `run ${plan.name}`,
        causedBy(own.state, 'consumer', attributes),
        () => (change === undefined ? execute(site, own, isNew) : block(site, own, change)),
      )
      if (kind === 'ended' || kind === 'parked') recent.push(lastOf(own))
      if (recent.length > recentMax) recent.shift()
    } catch (cause) {
      // Lost to another executor, or the store is out of reach: the record says where to go on.
      observer.event('sagaInterrupted', { saga: plan.name, id, ...errorFields(cause) })
      observer.count('sagasInterrupted', { saga: plan.name })
    }
  }

  /** A repeat joins its saga even if a rule of the schema, such as "in the future", no longer holds. */
  async function validated(
    plan: SagaPlan,
    key: string,
    text: string,
  ): Promise<InputCheck['checked']> {
    if (plan.input === undefined) return undefined
    try {
      const arrived = plan.inputValues.parse(text)
      return (await checkInput(plan.input, arrived, `input of saga "${plan.name}"`)).checked
    } catch (error) {
      const state = (await stored.find<SagaState | null, SagaEnd>(key))?.state
      if (state && isSameInput(await inputs.of(key, state), JSON.parse(text))) return undefined
      throw error
    }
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
    const checked = plan.input && (await validated(plan, key, text))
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
        // Who owns it from the start has its first intent stored with it.
        const stateOf = (isOwned: boolean): SagaState =>
          isOwned ? begun(state, { kind: 'run', index: 0 }, nowMs) : state
        return runner.open(kind, id, stateOf)
      },
    )
    if (opened.status === 'found') {
      await joined(inputs, name, id, kept, opened.decision)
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

  /** An operator, or another process, may have ended what was parked here. The next snapshot shows it. */
  async function rereadParked(): Promise<void> {
    isRereading = true
    for (const last of recent.filter(({ outcome }) => outcome === undefined)) {
      // The runner's poll reports an outage.
      const found = await stored.find<SagaState | null, SagaEnd>(last.key).catch(() => undefined)
      if (found !== undefined && recent.includes(last)) recent[recent.indexOf(last)] = found
    }
    isRereading = false
  }

  const withdraw = observer.snapshot('sagas', () => {
    if (!isRereading) void rereadParked()
    const running = runner.running().filter(({ key }) => key.startsWith(sagaPrefix))
    return {
      running: running.slice(0, snapshotMax).map((own) => viewOf(own as SagaOwnership)),
      unclaimable: known.unclaimable(),
      recent: recent.map(viewOf).reverse(),
    }
  })

  async function close({ drainMs = 0 }: StopOptions = {}): Promise<void> {
    closed = true
    const ending = runner.drain()
    if (drainMs > 0) await settledWithin(runtime.timers, drainMs, ending)
    waits.close()
    withdraw()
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
        accepts(state, record) {
          const fit = known.fitOf(state, record)
          // One whose definition has changed is taken once, to record that.
          return (
            fit !== undefined && (fit.change === undefined || state.blocked?.epoch !== record.epoch)
          )
        },
        work,
        left: ({ key, state, outcome }) => waits.left(key, outcome && { outcome, state }),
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

/** @throws {KeyReusedError} it was begun with other input. */
async function joined(
  inputs: SagaInputs,
  name: string,
  id: string,
  given: Pick<SagaState, 'input' | 'inputLength'>,
  { key, state, status }: StoredSaga,
): Promise<void> {
  const isApart = given.inputLength !== undefined
  const wasApart = state?.inputLength !== undefined
  // Kept a moment ago, for a saga that does not need it.
  if (isApart && (!wasApart || status === 'settled')) await inputs.forget(key)
  if (state === null) return // cancelled before it was started, whatever the input
  // Large ones were compared when this one was to be kept.
  if (isApart && wasApart) return
  if (!isApart && !wasApart && isSameInput(state.input, given.input)) return
  throw new KeyReusedError(`saga "${name}" with id "${id}" was begun with other input`, {
    details: { saga: name, id },
  })
}

/** As it was left here, for the console. */
function lastOf({ key, epoch, state, outcome }: SagaOwnership): StoredSaga {
  const status = outcome === undefined ? 'open' : 'settled'
  const last = { key, status, epoch, state, requests: [] } as const
  return outcome === undefined ? last : { ...last, outcome }
}
