/**
 * A workflow function in memory, with what it waits for. It can outlive one lease: a worker keeps long ones, so that a run
 * which wakes often is not replayed from its beginning each time.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { checkInput } from '../../../transactions/steps/checked-input.ts'
import { valueLengthMax } from '../../core/values.ts'
import { readCurrentInput } from '../continuation/current-input.ts'
import type { ReplayHost } from '../definition.ts'
import { RunKeys } from '../exclusive/run-keys.ts'
import { TimerLag } from '../fork/timer-lag.ts'
import { LostWaits } from '../races/lost-waits.ts'
import { findFinallySteps } from '../repair/finally-steps.ts'
import { type ReusedNames, startCheckedReplay } from '../repair/reused-names.ts'
import type { Call } from '../replay/call.ts'
import type { EffectKind } from '../replay/effects.ts'
import type { PendingWrite } from '../replay/entries.ts'
import { inputKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'
import type { Journal } from './journal.ts'
import type { RunContext } from './run-context.ts'
import { Waits } from './waits.ts'

export interface Execution {
  readonly replay: Replay
  readonly host: ExecutionHost
  readonly waits: Waits
  readonly keys: RunKeys
  /** Only after a repair. */
  readonly reusedNames: ReusedNames | undefined
  /** Only in a fork that has copied a `flow.now()`. */
  readonly lag: TimerLag | undefined
  /** Children that are known to exist, and may not have ended. */
  readonly children: Set<Call>
  readonly cancelledChildren: Set<Call>
  /** When to read again each child job that is stopping or was retried. */
  readonly childChecks: Map<Call, number>
}

/** Passes what the function and its steps publish to the worker that holds the run, if one does. */
export class ExecutionHost implements ReplayHost {
  journal: Journal | undefined
  wake: (() => void) | undefined
  readonly #observer: RunContext['node']['observer']
  readonly #about: RunContext['about']
  /** A loop would repeat the same warning for each item. */
  #reported: Set<EffectKind> | undefined

  constructor({ node, about }: RunContext, journal: Journal) {
    this.#observer = node.observer
    this.#about = about
    this.journal = journal
  }

  store(write: PendingWrite): void {
    if (this.journal === undefined)
      throw new InvalidArgumentError('the run was suspended or had ended at the time of the call')
    this.journal.push(write)
    this.wake?.()
  }

  setProgress(progress: string): void {
    if (this.journal !== undefined) this.journal.progress = progress
    this.wake?.()
  }

  onDropped(what: EffectKind, error: unknown): void {
    this.#reported ??= new Set()
    if (this.#reported.has(what)) return
    this.#reported.add(what)
    this.#observer.event('workflowValueDropped', { ...this.#about, what, ...errorFields(error) })
  }

  readonly onStray = (isTolerated: boolean): void => {
    if (isTolerated) this.#observer.event('workflowAwaitedOutsideStep', this.#about)
    else if (this.journal !== undefined) this.wake?.()
    else this.#observer.event('workflowContinuedAfterSuspension', this.#about)
  }
}

/** @throws {SchemaMismatchError} the input does not match the schema. Nothing has run. */
export async function startExecution(
  context: RunContext,
  history: History,
  journal: Journal,
): Promise<Execution> {
  const { schema } = context.definition
  if (schema !== undefined && !history.values.has(inputKey)) {
    // Validate once for each run: a schema's default must not change, and a rule such as "in the future" must not fail a
    // replay.
    const subject = `input of ${context.client.subject}`
    const input = readCurrentInput(context, history)
    const { checked } = await checkInput(schema, input, subject, valueLengthMax)
    const isBegun = history.continuations === 0 || 'isRestart' in history.read(0)
    const value =
      checked && 'output' in checked && isBegun ? { ...checked, isParsedOnce: true } : checked
    journal.add({ type: 'value', key: inputKey, value: value ?? null })
    await journal.sync()
  }
  for (const failed of history.unwound) {
    journal.add(await findFinallySteps(context, history, failed))
    await journal.sync()
  }
  const host = new ExecutionHost(context, journal)
  const { replay, reusedNames } = await startCheckedReplay(context, history, host)
  const waits = new Waits(history, new LostWaits(context, replay))
  return {
    replay,
    host,
    waits,
    keys: new RunKeys(replay),
    reusedNames,
    lag: history.fork?.lagMs === undefined ? undefined : new TimerLag(replay),
    children: new Set(),
    cancelledChildren: new Set(),
    childChecks: new Map(),
  }
}
