/**
 * The public methods of one version of a workflow. They validate their arguments, and call the job client or a command.
 */
import {
  requireInteger,
  requireObject,
  requireOptions,
  requireText,
} from '../../../ports/arguments.ts'
import type { JournalEntry } from '../../../ports/jobs/stored-job.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../ports/options/option-names.ts'
import { parseMaybeAsync } from '../../../ports/schema.ts'
import { applyToAll, discardCommand } from '../../core/bulk.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { requireKey } from '../../core/options.ts'
import { withAliasFallback } from '../../core/outbox/aliases.ts'
import type { Producer } from '../../core/producer.ts'
import { targets } from '../../core/targets.ts'
import type { BeginOptions } from '../../core/types.ts'
import type {
  AskOptions,
  ForkOptions,
  SignalOptions,
  SignalOrBeginOptions,
  StreamOptions,
  Workflow,
  WorkflowOptions,
} from '../contract.ts'
import type { Definition } from '../definition.ts'
import { exportRuns } from '../export.ts'
import { checkedSignal, nameLengthMax } from '../replay/call-plans.ts'
import { callsMax } from '../replay/replay.ts'
import { cancelling, cancelRun, forceRun, retryRun, rollBackRun, skipStep } from './commands.ts'
import { forkRun } from './fork.ts'
import { type Message, messageEntry, sendSignal, signalOrBegin } from './messages.ts'
import { requester } from './requests.ts'
import { readStream } from './streams.ts'
import { findRun } from './view.ts'

const askNames = optionNames<AskOptions>({ id: true, signal: true }, { idempotencyKey: 'id' })
const streamNames = optionNames<StreamOptions>({ after: true, signal: true }, { cursor: 'after' })
const forkNames = optionNames<ForkOptions>({ before: true, number: true, id: true })
const signalNames = optionNames<SignalOptions>({ id: true }, { idempotencyKey: 'id' })
const signalOrBeginNames = optionNames<SignalOrBeginOptions>(
  { id: true, priority: true, group: true, delayMs: true, dueAtMs: true, tags: true },
  { idempotencyKey: 'id', signalId: 'id' },
)

/** Calls `next` synchronously unless the value is a promise, so that calls keep their order. */
const after = <Value, Next>(
  value: Value | Promise<Value>,
  next: (value: Value) => Next,
): Next | Promise<Next> => (value instanceof Promise ? value.then(next) : next(value))

/** Removes `unique`, because deduplicating the run would drop its signal too. */
function beginOptionsOf(id: string, options: SignalOrBeginOptions): BeginOptions {
  const { unique: _, ...others }: BeginOptions = options
  return { ...others, id }
}

export function methodsOf(
  core: JobClient,
  { version, requireDeclared }: Definition,
  { methods, prepare }: Producer,
  { signals, requests }: WorkflowOptions,
): Workflow<unknown, unknown> {
  const { node, name } = core.options
  const { subject } = core
  const ask = requester(core)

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

  function requireAddress(id: string, own: string, kind: Message['kind'] = 'signal'): void {
    idOf(id)
    requireText(`name of a ${kind} of ${subject}`, own, nameLengthMax)
    requireDeclared(kind, own)
  }

  function entryOf(id: string, message: Message): JournalEntry | Promise<JournalEntry> {
    const { kind, name: own } = message
    requireAddress(id, own, kind)
    if (message.id !== undefined) requireKey(`id of ${kind} "${own}"`, message.id)
    const schema = (kind === 'signal' ? signals : requests)?.[own]
    const parsed = parseMaybeAsync(
      schema,
      message.payload,
      `payload of ${kind} "${own}" of ${subject}`,
    )
    return after(parsed, (payload) => messageEntry(core, id, { ...message, payload }))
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
    history: (options) => core.history(options),
    workers: () => core.workers(),
    async signal(id, signal, ...[payload, options]) {
      const own = checked('signal', options, signalNames).id
      const entry = entryOf(id, { kind: 'signal', name: signal, payload, id: own })
      await after(entry, (stored) => sendSignal(core, id, stored))
    },
    async signalOrBegin(id, signal, payload, input, given) {
      const options = checked('signalOrBegin', given, signalOrBeginNames)
      const message = { kind: 'signal', name: signal, payload, id: options.id } as const
      const isNew = await after(entryOf(id, message), (entry) =>
        after(prepare(input, beginOptionsOf(id, options), { entry: () => entry }), (job) =>
          signalOrBegin(core, job, entry),
        ),
      )
      return { id, isNew }
    },
    async ask(id, request, ...[payload, given]) {
      const options = checked('ask', given, askNames)
      const { id: own = node.runtime.random.id('workflow-request') } = options
      const signal = checkedSignal(`signal of ask() of ${subject}`, options.signal)
      const entry = entryOf(id, { kind: 'request', name: request, payload, id: own })
      return (await after(entry, (stored) => ask(id, stored, own, signal))) as never
    },
    async *stream(id, stream, given) {
      const options = checked('stream', given, streamNames)
      checkedSignal(`signal of stream() of ${subject}`, options.signal)
      requireText(`name of a stream of ${subject}`, stream, nameLengthMax)
      yield* readStream(core, idOf(id), stream, options) as AsyncIterable<never>
    },
    async fork(id, options) {
      requireObject(`options of fork() of ${subject}`, options)
      const { before, number = 1 } = checked('fork', options, forkNames)
      requireText(`before in fork() of ${subject}`, before as string, nameLengthMax)
      requireInteger(`number in fork() of ${subject}`, number, 1, callsMax)
      return { id: await forkRun(core, idOf(id), options) }
    },
    async export(options) {
      requireOptions(`options of export() of ${subject}`, options)
      return exportRuns(core, options)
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
    cancelAll: (filter) => applyToAll(core, filter, cancelling(core)),
    retryAll: (filter) =>
      applyToAll(core, filter, {
        method: 'retryAll',
        statuses: ['parked'],
        apply: ({ id }) => retryRun(core, id),
      }),
    discardAll: (filter) => applyToAll(core, filter, discardCommand(core)),
    pause: () => core.pause(true),
    resume: () => core.pause(false),
  }
  const following = withAliases(core, made)
  targets.set(following, {
    core,
    prepare,
    cancel: made.cancel,
    receiver: { requireAddress, signal: following.signal },
  })
  return following
}

function withAliases(
  core: JobClient,
  made: Workflow<unknown, unknown>,
): Workflow<unknown, unknown> {
  return {
    ...made,
    find: withAliasFallback(core, made.find),
    signal: withAliasFallback(core, made.signal, () => false),
    ask: withAliasFallback(core, made.ask, () => false) as typeof made.ask,
    cancel: withAliasFallback(core, made.cancel),
    retry: withAliasFallback(core, made.retry),
    skip: withAliasFallback(core, made.skip),
    rollBack: withAliasFallback(core, made.rollBack),
    force: withAliasFallback(core, made.force),
    discard: withAliasFallback(core, made.discard),
  }
}
