/**
 * The methods of one version of a workflow: they check their arguments, and pass them to the core or to a command.
 */
import { requireOptions, requireText } from '../../ports/arguments.ts'
import type { JournalEntry } from '../../ports/jobs/stored-job.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../ports/options/option-names.ts'
import { parseSoon } from '../../ports/schema.ts'
import type { JobCore } from '../core/core-contract.ts'
import { requireKey } from '../core/options.ts'
import { followingAliases } from '../core/outbox/aliases.ts'
import type { Producer } from '../core/producer.ts'
import { targets } from '../core/targets.ts'
import {
  cancelRun,
  forceRun,
  retryRun,
  rollBackRun,
  sendSignal,
  signalEntry,
  signalOrBegin,
  skipStep,
} from './commands.ts'
import type { SignalOptions, SignalOrBeginOptions, SignalSchemas, Workflow } from './contract.ts'
import { nameLengthMax } from './replay/flow.ts'
import { findRun } from './view.ts'
import type { Definition } from './worker/site.ts'

const signalNames = optionNames<SignalOptions>({ id: true }, { idempotencyKey: 'id' })
const signalOrBeginNames = optionNames<SignalOrBeginOptions>(
  { id: true, priority: true, group: true, delayMs: true },
  { idempotencyKey: 'id', signalId: 'id' },
)

/** Goes on in the same turn if the value is there, so that calls keep their order. */
const after = <Value, Next>(
  value: Value | Promise<Value>,
  next: (value: Value) => Next,
): Next | Promise<Next> => (value instanceof Promise ? value.then(next) : next(value))

export function methodsOf(
  core: JobCore,
  { version, requireSignal }: Definition,
  { methods, prepare }: Producer,
  signals: SignalSchemas | undefined,
): Workflow<unknown, unknown> {
  const { node, name } = core.options
  const { subject } = core

  function checked<Options extends object>(
    method: string,
    options: Options | undefined,
    names: OptionNames,
  ): Partial<Options> {
    requireOptions(`options of ${method}() of ${subject}`, options)
    checkOptionNames(node, `${method}() of ${subject}`, options, names)
    return options ?? {}
  }

  function idOf(id: string): string {
    requireKey(`id of ${subject}`, id)
    return id
  }

  function reasonOf(reason: string): string {
    requireText('reason', reason, 500)
    return reason
  }

  function entryOf(
    id: string,
    signal: string,
    payload: unknown,
    options: SignalOptions,
  ): JournalEntry | Promise<JournalEntry> {
    idOf(id)
    requireText(`name of a signal of ${subject}`, signal, nameLengthMax)
    requireSignal(signal)
    if (options.id !== undefined) requireKey(`id of signal "${signal}"`, options.id)
    const parsed = parseSoon(
      signals?.[signal],
      payload,
      `payload of signal "${signal}" of ${subject}`,
    )
    return after(parsed, (output) =>
      signalEntry(core, id, { name: signal, payload: output, id: options.id }),
    )
  }

  const made: Workflow<unknown, unknown> = {
    name,
    version,
    ...methods,
    wait: (id, options) => core.wait(id, options),
    find: (id) => findRun(core, id) as ReturnType<Workflow<unknown, unknown>['find']>,
    watch: (id, options) => core.watch(id, options),
    list: (options) => core.list(options),
    stats: () => core.stats(),
    async signal(id, signal, ...[payload, options]) {
      const entry = entryOf(id, signal, payload, checked('signal', options, signalNames))
      await after(entry, (stored) => sendSignal(core, id, stored))
    },
    async signalOrBegin(id, signal, payload, input, given) {
      const options = checked('signalOrBegin', given, signalOrBeginNames)
      const isNew = await after(entryOf(id, signal, payload, options), (entry) =>
        after(prepare(input, { ...options, id }, { entry: () => entry }), (job) =>
          signalOrBegin(core, job, entry),
        ),
      )
      return { id, isNew }
    },
    cancel: async (id) => cancelRun(core, idOf(id)),
    retry: async (id) => retryRun(core, idOf(id)),
    async skip(id, step) {
      if (step !== undefined) requireText('step', step, nameLengthMax)
      return skipStep(core, idOf(id), step)
    },
    rollBack: async (id, reason) => rollBackRun(core, idOf(id), reasonOf(reason)),
    force: async (id, reason) => forceRun(core, idOf(id), reasonOf(reason)),
    discard: (id) => core.discard(id),
    pause: () => core.pause(true),
    resume: () => core.pause(false),
  }
  const target = { core, prepare, cancel: made.cancel }
  const following = withAliases(core, made)
  targets.set(following, target)
  return following
}

function withAliases(core: JobCore, made: Workflow<unknown, unknown>): Workflow<unknown, unknown> {
  return {
    ...made,
    find: followingAliases(core, made.find),
    signal: followingAliases(core, made.signal, () => false),
    cancel: followingAliases(core, made.cancel),
    retry: followingAliases(core, made.retry),
    skip: followingAliases(core, made.skip),
    rollBack: followingAliases(core, made.rollBack),
    force: followingAliases(core, made.force),
    discard: followingAliases(core, made.discard),
  }
}
