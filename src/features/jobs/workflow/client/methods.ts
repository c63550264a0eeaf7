/**
 * The public methods of one version of a workflow. They validate their arguments, and call the job client or a command.
 */

import {
  requireInteger,
  requireObject,
  requireOptions,
  requireText,
  toStoredReason,
} from '../../../../core/options/arguments.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../../core/options/option-names.ts'
import type { NewJob } from '../../../../core/ports/jobs/job-store.ts'
import type { JournalEntry } from '../../../../core/ports/jobs/stored-job.ts'
import { limitRead } from '../../../../core/primitives/calls/limited-reads.ts'
import { parseMaybeAsync } from '../../../../core/values/schema.ts'
import { applyToAll, discardCommand } from '../../core/bulk.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { requireKey } from '../../core/options.ts'
import { withAliasFallback } from '../../core/outbox/aliases.ts'
import { pauseName, resumeName } from '../../core/pause.ts'
import type { Producer } from '../../core/producer.ts'
import { targets } from '../../core/targets.ts'
import type { BeginOptions, PauseOptions } from '../../core/types.ts'
import type { Definition } from '../definition.ts'
import { exportRuns } from '../export.ts'
import { loadRunner } from '../load-runner.ts'
import { resumeRun, retryRun, skipIfRefused } from '../repair/resume.ts'
import { callsMax, checkAbortSignal, nameLengthMax } from '../replay/call-plans.ts'
import type {
  AskOptions,
  ForkOptions,
  SignalOptions,
  SignalOrBeginOptions,
  StreamOptions,
  Workflow,
  WorkflowOptions,
} from '../types.ts'
import { cancelCommand, cancelRun, forceRun, rollBackRun, skipStep } from './commands.ts'
import { digestPayload } from './message-digest.ts'
import { encodeMessage, type Message, sendSignal, signalOrBegin } from './messages.ts'
import { createRequestSender, unansweredError } from './requests.ts'
import { readStream } from './streams.ts'
import { findRun } from './view.ts'

const askOptionNames = optionNames<AskOptions>({ id: true, signal: true }, { idempotencyKey: 'id' })
const streamNames = optionNames<StreamOptions>({ after: true, signal: true }, { cursor: 'after' })
const forkNames = optionNames<ForkOptions>({ before: true, number: true, id: true })
const signalNames = optionNames<SignalOptions>({ id: true }, { idempotencyKey: 'id' })
const signalOrBeginNames = optionNames<SignalOrBeginOptions>(
  { id: true, priority: true, group: true, delayMs: true, dueAtMs: true, tags: true },
  { idempotencyKey: 'id', signalId: 'id' },
)

interface Prepared {
  readonly job: NewJob
  readonly entry: JournalEntry
}

/** Calls `next` synchronously unless the value is a promise, so that calls keep their order. */
const andThen = <Value, Next>(
  value: Value | Promise<Value>,
  next: (value: Value) => Next,
): Next | Promise<Next> => (value instanceof Promise ? value.then(next) : next(value))

/** Removes `unique`, because deduplicating the run would drop its signal too. */
function toBeginOptions(id: string, options: SignalOrBeginOptions): BeginOptions {
  const { unique: _, ...others }: BeginOptions = options
  return { ...others, id }
}

export function createWorkflowMethods(
  client: JobClient,
  { version, requireDeclared }: Definition,
  { methods, prepare }: Producer,
  { signals, requests }: WorkflowOptions,
): Workflow<unknown, unknown> {
  const { node, name } = client.options
  const { subject, writes } = client
  const sendRequest = createRequestSender(client)

  function checkOptions<Options extends object>(
    method: string,
    options: Options | undefined,
    names: OptionNames,
  ): Partial<Options> {
    requireOptions(`options of ${method}() of ${subject}`, options)
    checkOptionNames(node, `${method}() of ${subject}`, options, names)
    return options ?? {}
  }

  function checkId(id: string): string {
    requireKey(`id of ${subject}`, id)
    return id
  }

  function requireAddress(id: string, messageName: string, kind: Message['kind'] = 'signal'): void {
    checkId(id)
    requireText(`name of a ${kind} of ${subject}`, messageName, nameLengthMax)
    requireDeclared(kind, messageName)
  }

  function prepareMessage(id: string, message: Message): JournalEntry | Promise<JournalEntry> {
    const { kind, name: messageName } = message
    requireAddress(id, messageName, kind)
    if (message.id !== undefined) requireKey(`id of ${kind} "${messageName}"`, message.id)
    const schema = (kind === 'signal' ? signals : requests)?.[messageName]
    const parsed = parseMaybeAsync(
      schema,
      message.payload,
      `payload of ${kind} "${messageName}" of ${subject}`,
    )
    return andThen(parsed, (payload) => encodeMessage(client, id, { ...message, payload }))
  }

  /** It is taken before the schema, whose defaults may differ between two calls. */
  const digestFor = (messageId: string | undefined, payload: unknown): string | undefined =>
    messageId === undefined ? undefined : digestPayload(client, payload)

  async function send(id: string, message: Message): Promise<void> {
    const entry = prepareMessage(id, message)
    await writes.run(id, 'message', entry, (stored) => sendSignal(client, id, stored))
  }

  const resumeById = writes.ordered(
    withAliasFallback(client, async (id: string) => resumeRun(client, checkId(id))),
  )
  const workflow: Workflow<unknown, unknown> = {
    name,
    version,
    ...methods,
    wait: (id, options) => client.wait(id, options),
    find: (id) => findRun(client, id) as ReturnType<Workflow<unknown, unknown>['find']>,
    watch: (id, options) => client.watch(id, options),
    list: (options) => client.list(options),
    count: (filter) => client.count(filter),
    stats: () => client.stats(),
    history: (options) => client.history(options),
    workers: () => client.workers(),
    async signal(id, signal, ...[payload, options]) {
      const signalId = checkOptions('signal', options, signalNames).id
      const digest = digestFor(signalId, payload)
      await send(id, { kind: 'signal', name: signal, payload, id: signalId, digest })
    },
    async signalOrBegin(id, signal, payload, input, rawOptions) {
      const options = checkOptions('signalOrBegin', rawOptions, signalOrBeginNames)
      const digest = digestFor(options.id, payload)
      const message = { kind: 'signal', name: signal, payload, id: options.id, digest } as const
      const prepared = andThen(prepareMessage(id, message), (entry) =>
        andThen(prepare(input, toBeginOptions(id, options), { entry: () => entry }), (job) => ({
          job,
          entry,
        })),
      ) as Prepared | Promise<Prepared>
      // The first of a burst runs alone, so that the others find the run that it may have begun.
      const kind = writes.has(id) ? 'message' : undefined
      const isNew = await writes.run(id, kind, prepared, ({ job, entry }) =>
        signalOrBegin(client, job, entry),
      )
      return { id, isNew }
    },
    async ask(id, request, ...[payload, rawOptions]) {
      const options = checkOptions('ask', rawOptions, askOptionNames)
      const { id: requestId = node.runtime.random.id('workflow-request') } = options
      const signal = checkAbortSignal(`signal of ask() of ${subject}`, options.signal)
      const hasOwnId = options.id !== undefined
      const digest = digestFor(options.id, payload)
      const message = {
        kind: 'request',
        name: request,
        payload,
        id: requestId,
        hasOwnId,
        digest,
      } as const
      const askRun = async (to: string): Promise<unknown> =>
        writes.run(to, 'message', prepareMessage(to, message), (stored, onStored) =>
          sendRequest(to, stored, requestId, signal, onStored),
        )
      const ask = withAliasFallback(client, askRun, () => false)
      const isSent = !signal?.aborted
      try {
        return (await limitRead(node, signal, () => ask(id))) as never
      } catch (error) {
        throw isSent && signal?.aborted ? unansweredError(error, { id, requestId }) : error
      }
    },
    async *stream(id, stream, rawOptions) {
      const options = checkOptions('stream', rawOptions, streamNames)
      checkAbortSignal(`signal of stream() of ${subject}`, options.signal)
      requireText(`name of a stream of ${subject}`, stream, nameLengthMax)
      yield* readStream(client, checkId(id), stream, options) as AsyncIterable<never>
    },
    async fork(id, options) {
      requireObject(`options of fork() of ${subject}`, options, ['before'])
      const { before, number = 1 } = checkOptions('fork', options, forkNames)
      requireText(`before in fork() of ${subject}`, before as string, nameLengthMax)
      requireInteger(`number in fork() of ${subject}`, number, 1, callsMax)
      const copy = { ...options }
      return writes.calls.run(async () => {
        const { forkRun } = await loadRunner()
        return { id: await forkRun(client, checkId(id), copy) }
      })
    },
    async export(options) {
      requireOptions(`options of export() of ${subject}`, options)
      return limitRead(node, options?.signal, () => exportRuns(client, options))
    },
    cancel: async (id) => cancelRun(client, checkId(id)),
    retry: async (id) => retryRun(client, checkId(id), true),
    async skip(id, step) {
      if (step !== undefined) requireText('step', step, nameLengthMax)
      return skipStep(client, checkId(id), step)
    },
    rollBack: async (id, reason) => rollBackRun(client, checkId(id), toStoredReason(reason)),
    force: async (id, reason) => forceRun(client, checkId(id), toStoredReason(reason)),
    discard: (id) => client.discard(id),
    cancelAll: (filter) => applyToAll(client, filter, cancelCommand(client)),
    retryAll: (filter) =>
      applyToAll(client, filter, {
        method: 'retryAll',
        statuses: ['parked'],
        apply: ({ id }) => retryRun(client, id).catch((error) => skipIfRefused(client, id, error)),
      }),
    discardAll: (filter) => applyToAll(client, filter, discardCommand(client)),
    pause: (timing?: PauseOptions) => pauseName(client, timing),
    resume: ((id?: unknown) =>
      typeof id === 'string' ? resumeById(id) : resumeName(client)) as Workflow<
      unknown,
      unknown
    >['resume'],
  }
  const aliased = withAliases(client, workflow)
  // A step's signal has no digest, because a deploy may change its payload between two attempts.
  const signalFromStep = (id: string, signal: string, payload: unknown, step: { id: string }) =>
    send(id, { kind: 'signal', name: signal, payload, id: step.id })
  targets.set(aliased, {
    client,
    version,
    prepare,
    cancel: workflow.cancel,
    receiver: { requireAddress, signal: withAliasFallback(client, signalFromStep, () => false) },
  })
  return aliased
}

function withAliases(
  client: JobClient,
  workflow: Workflow<unknown, unknown>,
): Workflow<unknown, unknown> {
  const { ordered } = client.writes
  return {
    ...workflow,
    find: withAliasFallback(client, workflow.find),
    signal: withAliasFallback(client, workflow.signal, () => false),
    signalOrBegin: withAliasFallback(client, workflow.signalOrBegin),
    cancel: ordered(withAliasFallback(client, workflow.cancel)),
    retry: ordered(withAliasFallback(client, workflow.retry)),
    skip: ordered(withAliasFallback(client, workflow.skip)),
    rollBack: ordered(withAliasFallback(client, workflow.rollBack)),
    force: ordered(withAliasFallback(client, workflow.force)),
    discard: ordered(withAliasFallback(client, workflow.discard)),
  }
}
