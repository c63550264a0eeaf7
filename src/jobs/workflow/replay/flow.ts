/**
 * The `flow` that a workflow function gets: it checks arguments, and turns them into calls of a `Replay`.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireOneOf,
  requireOptions,
  requireText,
  requireWork,
  shownValue,
} from '../../../ports/arguments.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../ports/options/option-names.ts'
import { type Database, isolations } from '../../../ports/transaction.ts'
import type { Backoff } from '../../../runtime/backoff.ts'
import { targetOf } from '../../core/targets.ts'
import { decodeValue, encodeValue, type JobValues } from '../../core/values.ts'
import type {
  ChildOptions,
  Flow,
  FlowCallOptions,
  SignalWaitOptions,
  WorkflowStepOptions,
  WorkflowTransactionOptions,
} from '../flow-contract.ts'
import type { CallKind } from './entries.ts'
import type { CallPlan, Replay } from './replay.ts'

export const nameLengthMax = 150
export const defaultBackoff: Backoff = { baseMs: 100, capMs: 30_000 }
const centuryMs = 3_153_600_000_000

const ofStep = {
  signal: true,
  compensate: true,
  pivot: true,
  attemptsMax: true,
  backoff: true,
  timeoutMs: true,
} as const
const stepAliases = { retries: 'attemptsMax', attempts: 'attemptsMax', retry: 'backoff' } as const
const stepNames = optionNames<WorkflowStepOptions<unknown>>(ofStep, stepAliases)
const transactionNames = optionNames<WorkflowTransactionOptions<unknown>>(
  { ...ofStep, isolation: true },
  stepAliases,
)
const backoffNames = optionNames<Backoff>({ baseMs: true, capMs: true, jitter: true })
const sleepNames = optionNames<FlowCallOptions>({ signal: true })
const waitNames = optionNames<SignalWaitOptions>({ signal: true, timeoutMs: true })
const childNames = optionNames<ChildOptions<unknown>>({
  signal: true,
  compensate: true,
  detached: true,
  priority: true,
  group: true,
  delayMs: true,
})

export interface FlowSite {
  readonly node: HoldfastNode
  readonly id: string
  readonly values: JobValues
  /** @throws {InvalidArgumentError} the workflow declares its signals, and this is none of them. */
  requireSignal(name: string): void
  /** Arguments may hold placeholders, and nothing is stored. */
  readonly isDryRun: boolean
}

const ignore = (): void => {}
const never = (): Promise<never> => new Promise(ignore)

export function flowOf(replay: Replay, site: FlowSite): Flow {
  const { node, id, isDryRun } = site
  const { clock, random } = node.runtime
  const patches = new Map<string, boolean>()

  /** A rejection counts as handled, because the function may await the promise later, or after a suspension never. */
  function call(
    method: string,
    kind: CallKind,
    name: string,
    planOf: (subject: string, key: string) => CallPlan,
  ): Promise<never> {
    if (!replay.admits(method)) return never()
    requireText(`name in flow.${method}()`, name, nameLengthMax)
    const promise = replay.call(kind, name, (key) => planOf(`${kind} "${name}"`, key))
    promise.catch(ignore)
    return promise as Promise<never>
  }

  function recorded<Value>(method: string, name: string | undefined, make: () => Value): Value {
    if (!replay.admits(method)) return make()
    if (name !== undefined) requireText(`name in flow.${method}()`, name, nameLengthMax)
    return replay.value(method, name ?? '', make)
  }

  const durationOf = (subject: string, value: number): number =>
    isDryRun ? 0 : checkedDuration(subject, value)

  return {
    id,
    step: (name, work, options) =>
      call('step', 'step', name, (subject) => {
        requireWork(`work of ${subject}`, work)
        return { work, ...stepPlan(node, subject, options as never, stepNames) }
      }),
    transaction: (name, database, work, options) =>
      call('transaction', 'step', name, (subject) => {
        requireDatabase(subject, database)
        requireWork(`work of ${subject}`, work)
        const plan = stepPlan(node, subject, options as never, transactionNames)
        const isolation = options?.isolation
        if (isolation !== undefined) requireOneOf(`isolation of ${subject}`, isolation, isolations)
        return { ...plan, transaction: { database, isolation, work: work as never } }
      }),
    sleep: (name, durationMs, options) =>
      call('sleep', 'sleep', name, (subject) => ({
        signal: signalOf(node, subject, options, sleepNames),
        durationMs: durationOf(`duration of ${subject}`, durationMs),
      })),
    waitForSignal: (name: string, options?: SignalWaitOptions) =>
      call('waitForSignal', 'signal', name, (subject) => {
        site.requireSignal(name)
        const signal = signalOf(node, subject, options, waitNames)
        if (options?.timeoutMs === undefined) return { signal }
        return { signal, durationMs: durationOf(`timeoutMs of ${subject}`, options.timeoutMs) }
      }),
    run: (name, child, input, options) =>
      call('run', 'child', name, (subject, key) => {
        // A copy from the time of the call. A child that has ended needs none.
        const isNeeded = !isDryRun && replay.history.records.get(key)?.end === undefined
        const encoded = isNeeded ? encodeValue(`input of ${subject}`, input) : 'null'
        return childPlan(node, subject, child, encoded, options as never)
      }),
    now: (name) => recorded('now', name, () => Math.floor(clock.wallMs())),
    random: (name) => recorded('random', name, () => random.fraction('workflow-random')),
    uuid: (name) => recorded('uuid', name, () => uuidOf(random.id('workflow-uuid'))),
    patched(name) {
      if (!replay.admits('patched')) return patches.get(name) ?? false
      requireText('name in flow.patched()', name, nameLengthMax)
      const isPatched =
        patches.get(name) ?? replay.value('patched', name, () => !isReplaying(replay))
      patches.set(name, isPatched)
      return isPatched
    },
    progress(value) {
      if (!isDryRun) replay.setProgress(() => site.values.progress(id, value))
    },
    continueAsNew(input) {
      if (!replay.admits('continueAsNew')) return never()
      const copy = isDryRun ? null : decodeValue(encodeValue('input of continueAsNew', input))
      replay.finish({ kind: 'continued', input: copy })
      return never()
    },
  }
}

/** Whether earlier code has stored something that this execution has not come to. A removed guard does not count. */
function isReplaying(replay: Replay): boolean {
  for (const key of replay.unreached()) {
    if (key.startsWith('patched:') || key.startsWith('input:')) continue
    if (replay.history.records.get(key)?.isWaived !== true) return true
  }
  return false
}

function signalOf(
  node: HoldfastNode,
  subject: string,
  options: FlowCallOptions | undefined,
  names: OptionNames,
): AbortSignal | undefined {
  if (options === undefined) return undefined
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  return options.signal
}

function stepPlan(
  node: HoldfastNode,
  subject: string,
  options: WorkflowStepOptions<unknown> | undefined,
  names: OptionNames,
): CallPlan {
  if (options === undefined) return {}
  const signal = signalOf(node, subject, options, names)
  const { compensate, pivot = false, attemptsMax, timeoutMs } = options
  if (compensate !== undefined) requireWork(`compensate of ${subject}`, compensate)
  requireBoolean(`pivot of ${subject}`, pivot)
  if (pivot && compensate !== undefined) {
    throw new InvalidArgumentError(
      `${subject} is a pivot, which is never undone; remove its compensate`,
    )
  }
  if (attemptsMax !== undefined) requireInteger(`attemptsMax of ${subject}`, attemptsMax, 1, 1_000)
  if (timeoutMs !== undefined) requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, centuryMs)
  const backoff = backoffOf(node, `backoff of ${subject}`, options.backoff)
  return { signal, compensate, isPivot: pivot, attemptsMax, timeoutMs, backoff }
}

function backoffOf(node: HoldfastNode, subject: string, given?: Partial<Backoff>): Backoff {
  if (given === undefined) return defaultBackoff
  requireOptions(subject, given)
  checkOptionNames(node, subject, given, backoffNames)
  const { baseMs = Math.min(defaultBackoff.baseMs, given.capMs ?? Number.POSITIVE_INFINITY) } =
    given
  const { capMs = Math.max(baseMs, defaultBackoff.capMs), jitter = 'full' } = given
  requireInteger(`baseMs in ${subject}`, baseMs, 1, 3_600_000)
  requireInteger(`capMs in ${subject}`, capMs, baseMs, 86_400_000)
  requireOneOf(`jitter in ${subject}`, jitter, ['full', 'equal', 'decorrelated', 'none'])
  return { baseMs, capMs, jitter }
}

function childPlan(
  node: HoldfastNode,
  subject: string,
  child: unknown,
  input: string,
  given: ChildOptions<unknown> | undefined,
): CallPlan {
  const target = targetOf(subject, child)
  if (target.core.options.node !== node) {
    throw new InvalidArgumentError(`${subject} is defined on another node than its parent`)
  }
  const signal = signalOf(node, subject, given, childNames)
  const { compensate, detached = false, priority, group, delayMs } = given ?? {}
  requireBoolean(`detached of ${subject}`, detached)
  if (compensate !== undefined) requireFunction(`compensate of ${subject}`, compensate)
  if (detached && compensate !== undefined) {
    throw new InvalidArgumentError(
      `${subject} is detached, so it goes on when its parent fails; remove its compensate`,
    )
  }
  const options = {
    ...(priority === undefined ? {} : { priority }),
    ...(group === undefined ? {} : { group }),
    ...(delayMs === undefined ? {} : { delayMs }),
  }
  return { signal, compensate, child: { target, input, options, isDetached: detached } }
}

function requireDatabase(subject: string, database: Database<unknown>): void {
  if (typeof database?.session === 'function') return
  throw new InvalidArgumentError(
    `database of ${subject} is ${shownValue(database)}; expected postgres(pool), mariadb(pool), sqlite(connection) or ormDatabase(orm)`,
  )
}

/** A deadline minus `flow.now()` can be negative. */
function checkedDuration(subject: string, value: number): number {
  if (typeof value === 'number' && value <= centuryMs) return Math.max(0, value)
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(value)}; expected a number of milliseconds up to ${centuryMs}`,
  )
}

/** Version 4, from 32 random hex digits. */
function uuidOf(hex: string): string {
  const variant = '89ab'[Number.parseInt(hex.charAt(16), 16) % 4]
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20)}`
}
