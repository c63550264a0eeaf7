/**
 * One process under test: a node on a test machine, which can crash.
 *
 * It is an ordinary node with two kinds of hook. Its methods and those of its features are wrapped, so that the pacer knows
 * what the test awaits. Its spans show when a handler runs, which holds virtual time and marks the crash points.
 *
 * JavaScript cannot kill running code. So a crash makes every promise of the process stay pending for ever, which is what
 * `never` is for: neither the code after an `await` nor a `finally` block runs.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import type { Fields, Observer } from '../../core/observability/observer.ts'
import { noSpan } from '../../core/observability/observer.ts'
import { requireInteger } from '../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../core/ports/node.ts'
import { nodeRuntime } from '../../core/runtime/nodejs/node-runtime.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Workflow } from '../../features/jobs/workflow/types.ts'
import type { HostPart } from '../../features/transactions/host/node-part.ts'
import type { Waitable } from '../../features/transactions/host/run-methods.ts'
import { holdfast } from '../../node/holdfast.ts'
import { type CallContext, isThenable, pace, trackCall, trackCalls } from './call-tracking.ts'
import { memoryDrivers } from './memory-store.ts'
import { nodeScope } from './scopes.ts'
import {
  type BranchCallRef,
  parseBranchCallSpan,
  parseHandlerSpan,
  parseRunSpan,
  parseStoredNote,
  type RunRef,
} from './spans.ts'
import type { TestMachine } from './test-machine.ts'
import { testRuntimes } from './test-runtime.ts'
import type { TestNode, TestNodeOptions } from './types.ts'

export interface TestProcessOptions extends Omit<TestNodeOptions, 'now'> {
  readonly seed?: number
  /** Called at each crash point. */
  reached?(point: string): void
  stopped?(): void
  wrapRuntime?(runtime: Runtime): Runtime
  /** Wraps each request to a remote branch. */
  aroundCall?(call: BranchCallRef, send: () => Promise<unknown>): Promise<unknown>
  /** Wraps the time in which a worker holds a workflow run. */
  aroundRun?<Result>(run: RunRef, work: () => Promise<Result>): Promise<Result>
}

export interface TestProcess {
  readonly node: TestNode
  /** The latest errors that the node has reported, such as those of handlers. */
  readonly errors: readonly string[]
  /** One version of each workflow that is defined, by name. */
  readonly workflows: ReadonlyMap<string, Workflow<unknown, unknown>>
  isConnected(): boolean
  /** It is connected, and has not been stopped. */
  isRunning(): boolean
  /** The test's calls of the node never settle from now on, as for a client that has lost its connection. */
  disconnect(): void
  /** From now on it stores nothing, and none of its timers or handlers starts. */
  crash(): void
  /** Stops the node gracefully, and then ends the process. */
  shutDown(): Promise<void>
}

const advanceMsMax = 100 * 366 * 86_400_000
const errorsMax = 3
const never = new Promise<never>(() => {})

export function testProcess(machine: TestMachine, options: TestProcessOptions): TestProcess {
  const {
    seed,
    reached,
    stopped,
    wrapRuntime,
    aroundRun,
    aroundCall,
    observe = [],
    ...rest
  } = options
  const { scopes, pacer, timeline } = machine
  const errors: string[] = []
  let alive = true
  let connected = true
  const isAlive = (): boolean => alive
  const isConnected = (): boolean => connected
  const onPoint = (point: string): void => void (alive && reached?.(point))
  const context: CallContext = {
    scopes,
    pacer,
    isAlive,
    isConnected,
    handle: (name, work) => runCallback(machine, isAlive, name, work),
    onStored: (handler, call) => onPoint(`in ${handler}, after ${call}`),
  }

  function note(kind: string, data: unknown): void {
    if (!alive) return
    if (kind === 'scheduleDue') {
      const { name, atMs } = data as { readonly name: string; readonly atMs: number }
      return void pacer.scheduled.set(name, atMs)
    }
    const handler = parseStoredNote(kind, data)
    if (handler !== undefined) onPoint(`after the result of ${handler} was stored`)
  }

  const watcher: Partial<Observer> = {
    event(name, fields = {}) {
      const problem = describeProblem(name, fields)
      if (problem === undefined) return
      const line = `${name}: ${problem}`
      if (errors.includes(line)) return
      errors.push(line)
      if (errors.length > errorsMax) errors.shift()
    },
    span: createSpanHook(machine, context, onPoint, options),
  }
  const real = nodeRuntime({
    process: rest.process ?? 'test',
    observer: { event: (name, fields) => node.observer.event(name, fields) },
  })
  const { runtime, ofDrivers } = testRuntimes(machine, { real, seed, isAlive, note })
  machine.databases.adopt(rest)
  const node: HoldfastNode = holdfast({
    ...memoryDrivers(ofDrivers, timeline.leaseClock),
    ...rest,
    namespace: rest.namespace ?? 'test',
    observe: [watcher, ...observe],
    runtime: wrapRuntime?.(runtime) ?? runtime,
  })
  const { isStarted, isStopping, workflows } = trackNode(context, machine, node, async () => {
    await real.close()
    stopped?.()
  })
  pacer.explain = () => [...(isStarted() ? [] : ['node.start() was not called']), ...errors]

  function disconnect(): void {
    connected = false
    pacer.dropWaits()
  }

  function crash(): void {
    disconnect()
    alive = false
    void real.close()
  }

  return {
    node: Object.assign(node, createControls(machine, context)) as TestNode,
    errors,
    workflows,
    isConnected,
    disconnect,
    crash,
    isRunning: () => connected && !isStopping(),
    shutDown: () => node.stop().finally(crash),
  }
}

/** Describes the error or blocked work that an event reports, if any. */
function describeProblem(
  event: string,
  { error, workflow, id, version }: Fields,
): string | undefined {
  if (event === 'workflowVersionMissing')
    return `run "${id}" of workflow "${workflow}" needs version ${version}, which is not defined`
  return typeof error === 'string' ? error.split('\n', 1)[0] : undefined
}

/** Runs user code in a new scope. If the process dies meanwhile, the promise never settles. */
function runHandler(
  { scopes, pacer }: TestMachine,
  isAlive: () => boolean,
  name: string,
  work: () => unknown,
  onEnd?: () => void,
): Promise<unknown> {
  if (!isAlive()) return never
  const scope = scopes.open(name)
  pacer.noteActivity()
  return scopes
    .run(scope, async () => work())
    .finally(() => {
      scopes.handlers.delete(scope)
      pacer.noteActivity()
      onEnd?.()
      return isAlive() ? undefined : never
    })
}

/** Like `runHandler`, but keeps a synchronous callback synchronous, as an aggregate's `decide` requires. */
function runCallback(
  machine: TestMachine,
  isAlive: () => boolean,
  name: string,
  work: () => unknown,
): unknown {
  let syncResult: (() => unknown) | undefined
  const handled = runHandler(machine, isAlive, name, () => {
    try {
      const result = work()
      if (isThenable(result)) return result
      syncResult = () => result
    } catch (error) {
      syncResult = () => {
        throw error
      }
    }
    return undefined
  })
  return syncResult === undefined ? handled : syncResult()
}

/** A span is a request to a remote branch, the node's own work, or a handler of the user, in that order below. */
function createSpanHook(
  machine: TestMachine,
  { isAlive }: CallContext,
  onPoint: (point: string) => void,
  { aroundRun, aroundCall }: TestProcessOptions,
): Observer['span'] {
  const { scopes, pacer, timeline } = machine
  return async (span, options, work) => {
    const handler = parseHandlerSpan(span, options)
    const run = (): ReturnType<typeof work> => work(noSpan)
    const call = parseBranchCallSpan(span, options)
    if (call !== undefined) {
      // Like a handler, it holds virtual time while it waits for real I/O.
      const send = () =>
        runHandler(machine, isAlive, `the request to ${call.address}`, run, () => {
          pacer.handledAtMs = timeline.nowMs
        })
      return (aroundCall && isAlive() ? aroundCall(call, send) : send()) as ReturnType<typeof work>
    }
    if (handler === undefined) {
      if (!isAlive()) return never
      pacer.openSpans += 1
      pacer.noteActivity()
      const held = aroundRun && parseRunSpan(options)
      const watched = aroundRun && held ? () => aroundRun(held, run) : run
      // A consumer's work belongs to the node, even if a call of the test has caused it.
      return (options.kind === 'consumer' ? scopes.run(nodeScope, watched) : run()).finally(() => {
        if (!isAlive()) return never
        pacer.openSpans -= 1
        return pacer.noteActivity()
      })
    }
    const { name, isScheduled, usesDatabase } = handler
    const paced = usesDatabase ? () => pacer.inRealTime(run) : run
    onPoint(`before ${name} ran`)
    return runHandler(machine, isAlive, name, paced, () => {
      if (!isScheduled) pacer.handledAtMs = timeline.nowMs
      onPoint(`after ${name} ran, before its result was stored`)
    }) as ReturnType<typeof work>
  }
}

interface TrackedNode extends Pick<TestProcess, 'workflows'> {
  isStarted(): boolean
  isStopping(): boolean
}

/** Replaces methods of the node in place, because features keep state by its identity. */
function trackNode(
  context: CallContext,
  { databases }: TestMachine,
  node: HoldfastNode,
  close: () => Promise<void>,
): TrackedNode {
  const { scopes, pacer } = context
  const { start, stop, part } = node
  const workflows = new Map<string, Workflow<unknown, unknown>>()
  let isStarted = false
  let stopping: Promise<void> | undefined

  function trackPart(subject: string, feature: Part): void {
    const { start: startPart } = feature
    if (startPart !== undefined)
      feature.start = () => scopes.run(nodeScope, () => startPart.call(feature))
    trackCalls(context, subject, feature)
  }

  const methods: Pick<HoldfastNode, 'start' | 'stop' | 'part'> = {
    start() {
      isStarted = true
      return trackCall(context, 'the node', 'start', [], () =>
        scopes.run(nodeScope, start),
      ) as Promise<void>
    },
    stop(options) {
      const stopped = scopes.run(nodeScope, () => stop(options))
      if (stopping !== undefined) return stopping
      const endWait = pacer.await({ what: 'stop() of the node', isShort: false, fail() {} })
      stopping = stopped.finally(endWait).finally(close)
      return stopping
    },
    part: (kind, name, options, make) =>
      scopes.run(nodeScope, () =>
        part(kind, name, options, () => {
          databases.adopt(options)
          const feature = make()
          const { start: open } = feature
          if (kind === 'branch' && open) feature.start = () => pacer.inRealTime(open)
          if (kind === 'sagas' || kind === 'coordinator')
            trackHost(context, feature as Part as TransactionPart)
          else trackPart(`${kind} "${name}"`, feature)
          if (kind === 'workflow version') trackWorkflow(context, feature, workflows)
          return feature
        }),
      ),
  }
  Object.assign(node, methods)
  return { workflows, isStarted: () => isStarted, isStopping: () => stopping !== undefined }
}

/** The part of a version holds what `workflow()` returns. */
function trackWorkflow(
  context: CallContext,
  part: object,
  workflows: Map<string, Workflow<unknown, unknown>>,
): void {
  const { made } = part as { readonly made: Workflow<unknown, unknown> }
  workflows.set(made.name, made)
  trackCalls(context, `workflow "${made.name}"`, made)
}

type TransactionPart = HostPart<never, Waitable<unknown>>

/** A saga or a commit is not a `Part`. Its `run` and `wait` both wait on the host that all of its family share. */
function trackHost(context: CallContext, part: TransactionPart): void {
  const { open, activate } = part
  let tracked: Waitable<unknown> | undefined
  async function openTracked(): Promise<Waitable<unknown>> {
    const host = await context.scopes.run(nodeScope, open)
    if (host === tracked) return host
    tracked = host
    for (const method of ['waitForEnd', 'waitForDecision'] as const) {
      const wait = host[method].bind(host)
      host[method] = (name, id, signal) =>
        trackCall(context, `transaction "${name}"`, 'wait', [], () =>
          wait(name, id, signal),
        ) as Promise<unknown>
    }
    return host
  }
  Object.assign(part, {
    open: openTracked,
    activate: (name: string) => context.scopes.run(nodeScope, () => activate(name)),
  })
}

function createControls(
  { pacer, timeline }: TestMachine,
  context: CallContext,
): Pick<TestNode, 'advance' | 'until' | 'now'> {
  const wait = { what: 'until() of the node', isShort: false }
  function until(condition: unknown): Promise<unknown> {
    if (isThenable(condition)) return pace(context, wait, condition)
    if (typeof condition !== 'function') {
      const message = 'the condition of until() is neither a promise nor a function'
      return Promise.reject(new InvalidArgumentError(message))
    }
    let check = (): void => {}
    const met = new Promise((resolve, reject) => {
      check = () => {
        try {
          const value: unknown = condition()
          if (!value) return
          if (isThenable(value)) throw new InvalidArgumentError(asyncCondition)
          resolve(value)
        } catch (error) {
          reject(error)
        }
        pacer.wake()
      }
    })
    return pace(context, { ...wait, poll: check }, met)
  }
  return {
    async advance(durationMs) {
      requireInteger('durationMs of advance()', durationMs, 0, advanceMsMax)
      await (context.isConnected() ? pacer.advance(durationMs) : never)
    },
    until: until as TestNode['until'],
    now: () => new Date(timeline.clock.wallMs()),
  }
}

const asyncCondition =
  'the condition of until() is async; expected a function that returns at once, or a promise'
