/**
 * Implements `begin`, `run`, `wait`, `find` and `cancel` for computations, with a coordinator and a worker in each started
 * process.
 *
 * A computation is one run of a batch job. It is stored as a decision: a record that one process owns at a time, that has a
 * state (here the plan and the progress), and that gets its outcome once. The node's decision runner finds such records and
 * passes each to the code for its `kind`, which here is the coordinator (`coordinator.ts`). The coordinator hands tasks to the
 * workers (`worker.ts`) through the task table.
 *
 * So `begin` only stores the plan, `wait` waits for the record's outcome, and `cancel` tries to set that outcome first. Any
 * process can call them, also one that is not started.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  KeyReusedError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireOptions,
  requireText,
  toStoredReason,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { BeginOptions } from '../../../core/ports/durable.ts'
import type { Part } from '../../../core/ports/node.ts'
import { limitRead } from '../../../core/primitives/calls/limited-reads.ts'
import { completionWaiters } from '../../../core/primitives/decision/completion-waiters.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import {
  type DecisionRunner,
  requireDueTimes,
} from '../../../core/primitives/decision/decision-runner.ts'
import {
  createRunnerDrain,
  decisionRunnerOf,
} from '../../../core/primitives/decision/node-runner.ts'
import { guardedCall } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { reasonOf } from '../input/bad-record.ts'
import { type Input, validateInput } from '../input/input.ts'
import type { InputCounts } from '../input/input-counts.ts'
import { type ComputationState, type Coordinator, createCoordinator } from './coordinator.ts'
import type { ComputationDefinition } from './definition.ts'
import { createPlan, toStoredForm } from './plan.ts'
import { showProgress, toStep } from './progress.ts'
import { type Completion, openTaskTable, toFailure, unwrapOutput } from './task-table.ts'
import type { ComputationPlan, ComputationProgram, Jobs, JobWaiting } from './types.ts'
import { consumeTasks } from './worker.ts'

const callNames = optionNames<BeginOptions & JobWaiting>(
  { id: true, signal: true, progress: true },
  { jobId: 'id' },
)

export function createComputationPart<Work, Stored extends InputCounts, End, Given = Input>(
  definition: ComputationDefinition,
  program: ComputationProgram<Work, Stored, End>,
): Jobs<End, Given> & Part {
  const { node, name } = definition
  const { runtime, observer } = node
  const subject = `${definition.kind} "${name}"`
  const lifecycle = createLifecycle(`the ${subject}`, {
    async close(reason, drainMs) {
      unpublish()
      kind.handOver(reason)
      if (runner !== undefined) await settledWithin(runtime.timers, drainMs, drain(runner))
      waiters.close()
    },
  })
  const shared = decisionRunnerOf(node)
  const { quiesce, drain } = createRunnerDrain()
  const tasks = openTaskTable(definition)
  const kind: Coordinator<Stored> = {
    ...createCoordinator(definition, tasks, program, (key, result) =>
      waiters.onFinished(key, result),
    ),
    opensWhileDraining: true,
    left: ({ key, outcome }) => waiters.onFinished(key, outcome),
  }
  let runner: DecisionRunner | undefined
  const stored = async () => decisions(runtime, await node.port('records'))
  const read = async (key: string) =>
    (await stored()).find<ComputationState, Completion<Stored>>(key)
  const waiters = completionWaiters<Completion<Stored>>({
    runtime,
    read: async (key) => (await read(key))?.outcome,
    isLocal(key) {
      const ownership = runner?.owned(key)
      return ownership !== undefined && ownership.outcome === undefined
    },
  })
  const unpublish = observer.snapshot(`jobs/${definition.kind}/${name}`, kind.statuses)
  consumeTasks(definition, tasks, program)

  function keyOf(id: string): string {
    requireText(`id for the ${subject}`, id, 200)
    // This checks the signal of the node's runner, which stops after the workers. This part stops together with other
    // workers, whose handlers may still begin or await a job while they drain.
    shared.signal.throwIfAborted()
    return kind.prefix + id
  }

  async function open(): Promise<DecisionRunner> {
    if (runner !== undefined) return runner
    requireDueTimes(await node.port('records'), `jobs (${subject})`)
    runner = await shared.runner()
    runner.add(kind)
    return runner
  }

  /** Returns the existing computation if another caller created this id first. */
  async function create(id: string, input: ComputationPlan['input']) {
    const { plan, pages } = await createPlan(definition, input)
    // A large input has its list of files in separate records, the pages. They are stored first, because a coordinator may
    // start as soon as the decision exists.
    await tasks.createPages(plan.key, pages)
    const begun = await (await open()).open(kind, id, () => ({ plan }))
    if (begun.status === 'created') return undefined
    // The decision exists already. Unless its plan is this call's own, no task will read the pages stored above.
    if (pages.length > 0 && begun.decision.state?.plan?.key !== plan.key)
      await tasks.removeAll(plan.key).catch(() => {}) // They also expire.
    return begun.decision
  }

  async function begin(
    rawInput: Given,
    options: BeginOptions = {},
    signal?: AbortSignal,
  ): Promise<{ id: string }> {
    const input = program.queryOf?.(rawInput) ?? validateInput(rawInput as Input)
    requireOptions(`options for the ${subject}`, options)
    checkOptionNames(node, `a job of the ${subject}`, options, callNames)
    const { id = runtime.random.id('job-id') } = options
    const existing = await limitRead(node, signal, () =>
      shared.admit(async () => (await read(keyOf(id))) ?? create(id, input)),
    ).catch((cause: unknown) => {
      if (!signal?.aborted) throw cause
      const message = `the job "${id}" may go on, but the wait has ended: ${reasonOf(cause)}`
      throw new OutcomeUnknownError(message, { cause, details: { id } })
    })
    // Repeating an id with the same input joins the existing job. A job without a stored plan has no input to compare.
    const stored = toStoredForm(input).input
    if (JSON.stringify(existing?.state?.plan?.input ?? stored) === JSON.stringify(stored))
      return { id }
    throw new KeyReusedError(`the job "${id}" of the ${subject} began with another input`)
  }

  async function waitForResult(
    id: string,
    { signal, progress }: JobWaiting,
  ): Promise<Completion<Stored>> {
    const key = keyOf(id)
    const readProgress = async () => (await read(key))?.state?.progress
    const onShowError = (error: unknown): void =>
      observer.event('jobProgressFailed', { name, id, ...errorFields(error) })
    const show = (text: string): void =>
      guardedCall(() => progress?.write(`${name} ${id}: ${text}\n`), onShowError)
    const hide = progress && showProgress(runtime, readProgress, show)
    const result = await waiters.wait(key, signal).finally(hide)
    if (!program.queryOf || 'output' in result || result.failure.outcome !== 'not-applied')
      return result
    // A cancellation or a timeout does not wait for the SQL engine, which may complete a write all the same. For a statement
    // that writes, the outcome `not-applied` therefore becomes `unknown`.
    const input = (await limitRead(node, signal, () => read(key)))?.state?.plan?.input
    if (input?.format !== 'sql' || !input.writes) return result
    const message = `${result.failure.message}; its statement may have taken effect`
    return { failure: { ...result.failure, outcome: 'unknown', message } }
  }

  return {
    begin: (input, options) => begin(input, options),
    async run(input, options = {}) {
      requireWaiting(subject, options)
      if (options.signal?.aborted) throw new CancelledError('the job was aborted before it began')
      const { id } = await begin(input, options, options.signal)
      const result = await waitForResult(id, options).catch((cause: unknown) => {
        if (outcomeOf(cause) === 'invalid') throw cause
        const message = `the job "${id}" goes on, but the wait has ended: ${reasonOf(cause)}`
        throw new OutcomeUnknownError(message, { cause, details: { id } })
      })
      return program.toResult(unwrapOutput(result))
    },
    async wait(id, options = {}) {
      requireWaiting(subject, options)
      checkOptionNames(node, `a job of the ${subject}`, options, callNames)
      return program.toResult(unwrapOutput(await waitForResult(id, options)))
    },
    async find(id) {
      const decision = await read(keyOf(id))
      if (decision === undefined) return undefined
      const { state, outcome } = decision
      const end = outcome && 'output' in outcome && { end: program.toResult(outcome.output) }
      const steps = [toStep(state?.progress, outcome)]
      return { name, id, status: outcome ? 'ended' : 'running', steps, ...end }
    },
    async cancel(id, givenReason) {
      const key = keyOf(id)
      const reason = toStoredReason(givenReason, 1_000)
      const result: Completion<Stored> = toFailure(
        new CancelledError(`the job was cancelled: ${reason}`),
      )
      // The first outcome wins, so a job that has ended keeps its own. `followUp` makes a coordinator clean up afterwards.
      const decided = await shared.admit(async () =>
        (await stored()).decide(key, result, { followUp: true }),
      )
      // A coordinator in this process is made to renew its ownership now, and so sees the outcome. One in another process sees
      // it at its next heartbeat.
      await runner
        ?.owned(key)
        ?.extend()
        .catch(() => {})
      return (
        decided !== undefined &&
        'failure' in decided.outcome &&
        decided.outcome.failure.code === 'cancelled'
      )
    },
    role: 'worker',
    ...lifecycle.running,
    quiesce,
    start: async () => (await open()).start(),
  }
}

function requireWaiting(subject: string, options: JobWaiting): void {
  requireOptions(`options for the ${subject}`, options)
  const { progress } = options
  if (progress !== undefined) requireFunction(`progress.write for the ${subject}`, progress?.write)
}
