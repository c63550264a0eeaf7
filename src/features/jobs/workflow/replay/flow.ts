/**
 * The `flow` that a workflow function gets: it turns its methods into calls of a `Replay`. A wrong argument halts the replay and
 * is never thrown, so that the function cannot catch it and try again for ever.
 */
import { InvalidArgumentError, LimitExceededError } from '../../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireHandler,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { isolations } from '../../../../core/ports/transaction.ts'
import { captureContinuation } from '../../../../core/runtime/lifecycle/continuation.ts'
import { checkBeginOptions } from '../../core/options.ts'
import { decodeValue, encodeAccepted, encodeValue, holdsInstance } from '../../core/values.ts'
import { withOuter } from '../exclusive/sections.ts'
import type {
  ChildOptions,
  ContinueOptions,
  ExclusiveOptions,
  Flow,
  SignalWaitOptions,
  WaitForAnyOptions,
} from '../flow-types.ts'
import type { Call, CallPlan } from './call.ts'
import {
  anyNames,
  callsMax,
  checkCallOptions,
  checkDuration,
  checkExclusive,
  checkMessageNames,
  nameLengthMax,
  planChild,
  planSignal,
  planStep,
  planWait,
  requireDatabase,
  sleepNames,
  stepNames,
  transactionNames,
} from './call-plans.ts'
import type { CallRecord } from './call-record.ts'
import { createChildHandle } from './child-handle.ts'
import { describeCall, mismatchedCall, programmingError } from './difference.ts'
import type { Effects } from './effects.ts'
import { type CallKind, inputKey } from './entries.ts'
import { inboxOf, type StoredMessage } from './history.ts'
import type { Replay } from './replay.ts'

export interface CallSource {
  /** The method of `flow` that was called. */
  readonly method: unknown
  readonly plan?: CallPlan
  /** The input of a child, also of one that has ended. */
  readonly input?: unknown
}

export interface FlowOptions {
  readonly node: HoldfastNode
  readonly parentId: string | undefined
  readonly effects: Effects
  /** Called on the stack of the workflow function. */
  readonly onCall?: ((key: string, source: CallSource) => void) | undefined
  /** @throws {InvalidArgumentError} the workflow declares its signals or requests, and this is none of them. */
  requireDeclared(kind: StoredMessage['kind'], name: string): void
}

type MakeCall = (
  method: string,
  kind: CallKind,
  name: string,
  buildPlan: (subject: string, key: string) => CallPlan,
  input?: unknown,
) => Promise<never>

const ignore = (): void => {}
const never = (): Promise<never> => new Promise(ignore)

export function createFlow(replay: Replay, options: FlowOptions): Flow {
  const { node, parentId, effects } = options
  const { history, matcher } = replay
  const { clock, random } = node.runtime
  const patches = new Map<string, boolean>()
  let ignoredCalls = 0

  /** Rejections are marked as handled, because the function may await the promise later, or never if the run is suspended. */
  const call: MakeCall = (method, kind, name, buildPlan, input) => {
    if (!replay.acceptsCall(method, true)) return never()
    try {
      requireText(`name in flow.${method}()`, name, nameLengthMax)
      let made: Pick<Call, 'key' | 'plan'> | undefined
      const promise = replay.call(kind, name, (key) => {
        const plan = buildPlan(`${kind} "${name}"`, key)
        if (matcher.isCleanup) requireAllowedInCleanup(`${kind} "${name}"`, plan)
        made = { key, plan }
        options.onCall?.(key, { method: flow[method as keyof Flow], plan, input })
        return plan
      })
      promise.catch(ignore)
      if (made !== undefined) replay.subscribers.onCall(made, promise, flow[method as keyof Flow])
      return promise as Promise<never>
    } catch (error) {
      replay.halt(programmingError(error))
      return never()
    }
  }

  /** A halted function gets `fallback`, and runs on without effect until its next await. */
  function callSync<Value>(method: string, action: () => Value, fallback: () => Value): Value {
    try {
      if (replay.acceptsCall(method, false)) return action()
    } catch (error) {
      replay.halt(programmingError(error))
    }
    // Only an error can end a loop that never awaits.
    if (++ignoredCalls > callsMax) throw new LimitExceededError('the run has been halted')
    return fallback()
  }

  function recordValue<Value>(method: string, name: string | undefined, make: () => Value): Value {
    const record = (): Value => {
      if (name !== undefined) requireText(`name in flow.${method}()`, name, nameLengthMax)
      const value = replay.value(method, name ?? '', make)
      options.onCall?.(matcher.lastKey(method, name ?? '') as string, {
        method: flow[method as keyof Flow],
      })
      return value
    }
    return callSync(method, record, make)
  }

  function callChild(
    method: string,
    name: string,
    target: unknown,
    input: unknown,
    callOptions?: ChildOptions<never>,
  ): Promise<never> {
    const buildPlan = (subject: string, key: string): CallPlan => {
      const record = history.records.get(key)
      // Copy the input at the time of the call, unless the child has already ended.
      const encode = record === undefined ? encodeValue : encodeAccepted
      const encoded = record?.end === undefined ? encode(`input of ${subject}`, input) : 'null'
      const plan = planChild(node, subject, target, encoded, callOptions as never)
      if (record === undefined) checkBeginOptions(node, subject, plan.child?.options ?? {})
      const stored = record?.child?.name
      const called = plan.child?.target.client.options.name
      const isFixed = stored !== undefined && (!record?.isReplaceable || record.end !== undefined)
      if (isFixed && stored !== called && replay.isStrict && record?.skips === 0)
        replay.halt(mismatchedCall(key, `${subject} of "${stored}"`, `${subject} of "${called}"`))
      return method === 'begin' ? { ...plan, hasHandle: true } : plan
    }
    return call(method, 'child', name, buildPlan, input)
  }

  const flow: Flow = {
    id: replay.turns.about.id,
    parentId,
    step: (name, work, callOptions) =>
      call('step', 'step', name, (subject) => {
        requireHandler(`work of ${subject}`, work)
        return { work, ...planStep(node, subject, callOptions as never, stepNames) }
      }),
    transaction: (name, database, work, callOptions) =>
      call('transaction', 'step', name, (subject) => {
        requireDatabase(subject, database)
        requireHandler(`work of ${subject}`, work)
        const plan = planStep(node, subject, callOptions as never, transactionNames)
        const isolation = callOptions?.isolation
        if (isolation !== undefined) requireOneOf(`isolation of ${subject}`, isolation, isolations)
        return { ...plan, transaction: { database, isolation, work: work as never } }
      }),
    sleep: (name, durationMs, callOptions) =>
      call('sleep', 'sleep', name, (subject) => ({
        signal: checkCallOptions(node, subject, callOptions, sleepNames),
        durationMs: checkDuration(`duration of ${subject}`, durationMs),
      })),
    ...createWaitMethods(replay, options, call),
    run: (name, target, input, callOptions) =>
      callChild('run', name, target, input, callOptions as never),
    begin(name, target, input, callOptions) {
      const result = callChild('begin', name, target, input, callOptions as never)
      return call('begin', 'begin', name, () => {
        const childKey = matcher.lastKey('child', name) as string
        const resultOf = (begun: CallRecord): unknown =>
          createChildHandle(replay, begun, childKey, result)
        return { signal: callOptions?.signal, childKey, resultOf }
      })
    },
    signal: (name, workflow, id, signal, ...[payload]) =>
      call('signal', 'step', name, (subject, key) =>
        // The arguments of a signal that has been sent no longer matter.
        history.records.get(key)?.end
          ? {}
          : planSignal(subject, workflow, id, signal, payload, history),
      ),
    exclusive: createExclusive(replay, node, call),
    onCancel(name, handler) {
      const register = (): void => {
        requireText('name in flow.onCancel()', name, nameLengthMax)
        requireHandler(`handler of flow.onCancel("${name}")`, handler)
        if (matcher.isCleanup)
          throw new InvalidArgumentError('flow.onCancel() was called inside an onCancel handler')
        replay.value('onCancel', name, () => true)
        const inContext = captureContinuation()
        const runInContext = (): Promise<unknown> =>
          new Promise((resolve) => inContext(() => resolve((async () => handler(flow))())))
        replay.cancelHandlers.push(runInContext)
        for (const section of withOuter(replay.sections.current)) section.hasCancelHandler = true
      }
      callSync('onCancel', register, ignore)
    },
    now: (name) => recordValue('now', name, () => Math.floor(clock.wallMs())),
    random: (name) => recordValue('random', name, () => random.fraction('workflow-random')),
    uuid: (name) => recordValue('uuid', name, () => formatUuid(random.id('workflow-uuid'))),
    patched(name) {
      const isNewHere = (): boolean =>
        matcher.turn > replay.lastExecutedTurn && !matcher.isReplaying()
      const decide = (): boolean => {
        requireText('name in flow.patched()', name, nameLengthMax)
        patches.set(name, replay.value('patched', name, isNewHere))
        return patches.get(name) as boolean
      }
      return patches.get(name) ?? callSync('patched', decide, () => false)
    },
    progress: (value) => effects.progress(value),
    emit: (name, value) => effects.emit(name, value),
    tag: (tags) => effects.tag(tags),
    continueAsNew(input: unknown, callOptions?: ContinueOptions) {
      if (!replay.acceptsCall('continueAsNew', true)) return never()
      try {
        if (matcher.isCleanup)
          throw new InvalidArgumentError('flow.continueAsNew() was called in an onCancel handler')
        const copy = decodeValue(encodeValue('input of continueAsNew', input))
        const isParsedEachTime = history.values.get(inputKey)?.value === null
        if (isParsedEachTime && callOptions?.parse !== true && holdsInstance(input)) {
          throw new InvalidArgumentError(
            "input of continueAsNew holds an instance of a class, which the schema's output cannot keep; pass what begin() takes, with parse: true",
          )
        }
        replay.finish({ kind: 'continued', input: copy, options: checkContinue(node, callOptions) })
      } catch (error) {
        replay.halt(programmingError(error))
      }
      return never()
    },
  }
  return flow
}

function createExclusive(replay: Replay, node: HoldfastNode, call: MakeCall): Flow['exclusive'] {
  const { sections } = replay
  return (key: string, work: () => unknown, callOptions?: ExclusiveOptions) => {
    if (!replay.acceptsCall('exclusive', true)) return never()
    try {
      const terms = checkExclusive(node, key, work, callOptions)
      const enclosing = sections.findEnclosing(terms)
      if (enclosing !== undefined) return sections.runIn(enclosing, work) as Promise<never>
      const granted = call('exclusive', 'exclusive', key, () => ({
        signal: callOptions?.signal ?? undefined,
      }))
      if (replay.halted !== undefined) return never()
      const section = sections.add(replay.matcher.lastKey('exclusive', key) as string, terms)
      return sections.enter(section, granted, work) as Promise<never>
    } catch (error) {
      replay.halt(programmingError(error))
      return never()
    }
  }
}

function createWaitMethods(
  replay: Replay,
  { node, effects, requireDeclared }: FlowOptions,
  call: MakeCall,
): Pick<Flow, 'waitForSignal' | 'waitForRequest' | 'waitForAny'> {
  const { history } = replay

  function inbox(kind: StoredMessage['kind'], name: string): string {
    requireDeclared(kind, name)
    return inboxOf(kind, name)
  }

  const messageOf = (record: CallRecord | undefined): StoredMessage | undefined =>
    history.messages.get(record?.signalAt ?? -1)

  function toReceivedMessage(record: CallRecord): object | undefined {
    const message = messageOf(record)
    if (message === undefined) return undefined
    const { kind, name, at } = message
    const payload = history.resultOf(record)
    if (kind === 'signal') return { kind, name, payload }
    return { kind, name, payload, reply: (value?: unknown) => effects.reply(at, value) }
  }

  function planWaitForAny(
    subject: string,
    key: string,
    callOptions: WaitForAnyOptions<string, string>,
  ) {
    requireObject(`options of ${subject}`, callOptions)
    const inboxes = [
      ...checkMessageNames(`signals of ${subject}`, callOptions.signals).map((name) =>
        inbox('signal', name),
      ),
      ...checkMessageNames(`requests of ${subject}`, callOptions.requests).map((name) =>
        inbox('request', name),
      ),
    ]
    const plan = planWait(node, subject, inboxes, callOptions, anyNames)
    if (inboxes.length === 0 && plan.durationMs === undefined) {
      throw new InvalidArgumentError(
        `${subject} would wait for ever; expected signals, requests or timeoutMs`,
      )
    }
    const consumed = messageOf(history.records.get(key))
    if (consumed !== undefined && !inboxes.includes(inboxOf(consumed.kind, consumed.name))) {
      const expected = `${subject} that accepts the ${consumed.kind} "${consumed.name}"`
      if (history.records.get(key)?.skips === 0)
        replay.halt(mismatchedCall(key, expected, 'one that does not'))
    }
    return {
      ...plan,
      resultOf: (record: CallRecord) => toReceivedMessage(record) ?? { kind: 'timeout' },
    }
  }

  return {
    waitForSignal: (name: string, callOptions?: SignalWaitOptions) =>
      call('waitForSignal', 'signal', name, (subject) => ({
        ...planWait(node, subject, [inbox('signal', name)], callOptions),
        resultOf: (record) => (record.isEmptySignal ? null : history.resultOf(record)),
      })),
    waitForRequest: (name: string, callOptions?: SignalWaitOptions) =>
      call('waitForRequest', 'request', name, (subject) => ({
        ...planWait(node, subject, [inbox('request', name)], callOptions),
        resultOf: toReceivedMessage,
      })),
    waitForAny: (name: string, callOptions: WaitForAnyOptions<string, string>) =>
      call('waitForAny', 'any', name, (_, key) =>
        planWaitForAny(describeCall(key), key, callOptions),
      ),
  }
}

const continueNames = optionNames<ContinueOptions>({ version: true, parse: true })

function checkContinue(node: HoldfastNode, options: ContinueOptions | undefined): ContinueOptions {
  const subject = 'flow.continueAsNew()'
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, continueNames)
  const { version, parse } = options ?? {}
  if (version !== undefined) requireOneOf(`version of ${subject}`, version, ['latest'])
  if (parse !== undefined) requireBoolean(`parse of ${subject}`, parse)
  return { ...options }
}

/** A cancelled run accepts no messages, and nothing comes after its cleanup. */
function requireAllowedInCleanup(
  subject: string,
  { inboxes, compensate, isPivot }: CallPlan,
): void {
  if (inboxes === undefined && compensate === undefined && !isPivot) return
  throw new InvalidArgumentError(
    `${subject} is in an onCancel handler, which cannot wait for signals or requests, or use compensate or pivot`,
  )
}

/** Version 4, from 32 random hex digits. */
function formatUuid(hex: string): string {
  const variant = '89ab'[Number.parseInt(hex.charAt(16), 16) % 4]
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20)}`
}
