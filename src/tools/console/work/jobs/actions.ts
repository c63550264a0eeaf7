/**
 * The actions on jobs and workflow runs. They are the features' own commands, on a client that has no worker.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { requireInteger, requireOneOf, requireText } from '../../../../core/options/arguments.ts'
import type { JobKind } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded, neverMs, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { currentKeyId, keyIdOf } from '../../../../core/primitives/encryption/keyring.ts'
import { openOnce } from '../../../../core/runtime/lifecycle/open-once.ts'
import type { JobClient } from '../../../../features/jobs/core/internal-types.ts'
import { createJobClient } from '../../../../features/jobs/core/job-client.ts'
import { parseMeta } from '../../../../features/jobs/core/values.ts'
import { isAttachedChild, retryJob, skipIfKeyHeld } from '../../../../features/jobs/job/commands.ts'
import { cancelStoredJob } from '../../../../features/jobs/workflow/children/cancel-job.ts'
import {
  cancelRun,
  forceRun,
  rollBackRun,
  skipStep,
} from '../../../../features/jobs/workflow/client/commands.ts'
import { encodeMessage, trySendSignal } from '../../../../features/jobs/workflow/client/messages.ts'
import { readHistory } from '../../../../features/jobs/workflow/client/view.ts'
import {
  resumeRun,
  retryRun,
  skipIfRefused,
} from '../../../../features/jobs/workflow/repair/resume.ts'
import { nameLengthMax } from '../../../../features/jobs/workflow/replay/call-plans.ts'
import { applyEach } from '../batches.ts'
import {
  type InferredDefinition,
  inferDefinition,
  requireSameEncryption,
} from '../forms/definition.ts'
import { changed, notAllowed, skipped, type Verdict } from '../results.ts'
import type { WorkAction, WorkActResult, WorkStatus, WorkTarget } from '../types.ts'
import { ActionProgress } from './action-progress.ts'
import { pinStatus } from './pin-status.ts'
import { runAgain } from './run-again.ts'

export const workStatuses: Readonly<Record<JobKind, readonly WorkStatus[]>> = {
  job: [
    { status: 'running', tone: 'busy', actions: ['cancel'] },
    { status: 'waiting', tone: 'idle', actions: ['cancel'] },
    { status: 'delayed', tone: 'idle', actions: ['run-now', 'cancel'] },
    { status: 'completed', tone: 'good', actions: ['discard'] },
    { status: 'failed', tone: 'bad', actions: ['retry', 'discard'] },
    { status: 'cancelled', tone: 'idle', actions: ['retry', 'discard'] },
  ],
  workflow: [
    { status: 'running', tone: 'busy', actions: ['signal', 'cancel', 'force'] },
    { status: 'waiting', tone: 'idle', actions: ['signal', 'cancel', 'force'] },
    { status: 'delayed', tone: 'idle', actions: ['run-now', 'signal', 'cancel', 'force'] },
    { status: 'compensating', tone: 'warn', actions: ['force'] },
    { status: 'parked', tone: 'bad', actions: ['retry', 'signal', 'cancel', 'force'] },
    { status: 'completed', tone: 'good', actions: ['discard'] },
    { status: 'failed', tone: 'bad', actions: ['resume', 'run-again', 'discard'] },
    { status: 'cancelled', tone: 'idle', actions: ['discard'] },
  ],
}

export function allowedActions(kind: JobKind, job: StoredJob): readonly WorkAction[] {
  const actions = workStatuses[kind].find(({ status }) => status === job.status)?.actions ?? []
  if (!hasEnded(job.status) || actions.includes('run-again')) return actions
  return [...actions.slice(0, -1), 'run-again', 'discard']
}

/** @returns whether it changed the job, or a verdict with the reason why not. */
type Command = (
  client: JobClient,
  job: StoredJob,
  target: WorkTarget,
  getDefinition: () => Promise<InferredDefinition>,
) => Promise<boolean | Verdict>

const sharedCommands: Partial<Record<WorkAction, Command>> = {
  async discard(client, job) {
    if (job.state === 'reporting') await client.internals.notifyParent(job)
    // A retry lengthens the journal, so this also keeps a job that has failed again since it was read.
    const { outcome } = await client.write({
      id: job.id,
      seen: job.entries,
      move: { to: 'delete' },
    })
    return outcome === 'behind' ? changed() : outcome === 'applied'
  },
  async 'run-again'(client, job, target, getDefinition) {
    if (!hasEnded(job.status)) return false
    if (parseMeta(job.meta).erased) return skipped('its input was erased')
    const isNew = await runAgain(client, job, target, getDefinition)
    return isNew || skipped('it was run again before; run its copy again')
  },
  'run-now': async (client, { id }) =>
    (await client.write({ id, from: ['delayed'], move: { to: 'promote' } })).outcome === 'applied',
}

/** A run that refuses the repair is an error if the operator named it, and is skipped if a filter matched it. */
const toRepairCommand =
  (repair: typeof retryRun): Command =>
  (client, { id }, { filter }) =>
    repair(client, id, filter === undefined).catch((error: unknown) => {
      if (filter === undefined) throw error
      skipIfRefused(client, id, error)
      return skipped(
        errorMessage(error).replace(/^(run )?".*?" (of \w+ ".*?" )?cannot/s, 'it cannot'),
      )
    })

async function retryOne(client: JobClient, job: StoredJob, { filter }: WorkTarget) {
  if (filter === undefined) return retryJob(client, job.id)
  if (isAttachedChild(job))
    return skipped('its run may have handled the failure; retry it by its id')
  return retryJob(client, job.id).catch((error: unknown) => {
    skipIfKeyHeld(client, job.id, error)
    return skipped('another job holds its unique key')
  })
}

async function cancelOneRun(client: JobClient, job: StoredJob): Promise<boolean | Verdict> {
  if (hasEnded(job.status)) return false
  if (await cancelRun(client, job.id, false)) return true
  const { stop, isPastPivot } = await readHistory(client, job.id)
  if (stop?.error !== undefined) return skipped('it has failed, and is being compensated')
  if (stop !== undefined) return skipped('its cancel was requested before')
  return isPastPivot && skipped('it is past its pivot')
}

const commands: Readonly<Record<JobKind, typeof sharedCommands>> = {
  job: {
    ...sharedCommands,
    retry: retryOne,
    async reschedule(client, { id }, { dueAtMs: atMs, priority }) {
      const move = { to: 'reschedule', atMs, priority } as const
      return (await client.write({ id, from: ['delayed', 'waiting'], move })).outcome === 'applied'
    },
    cancel: (client, job, { filter }) =>
      cancelStoredJob(client, job, ['delayed', 'waiting', 'running'], filter === undefined),
  },
  workflow: {
    ...sharedCommands,
    retry: toRepairCommand(retryRun),
    resume: toRepairCommand(resumeRun),
    cancel: cancelOneRun,
    skip: async (client, { id, status }, { step }) =>
      (await skipStep(client, id, step)) ||
      (status === 'parked' && skipped('it is not parked at that step')),
    'roll-back': async (client, { id, status }, { reason = '' }) =>
      (await rollBackRun(client, id, reason)) ||
      (status === 'parked' && skipped('it is not parked at its pivot')),
    force: (client, { id }, { reason = '' }) => forceRun(client, id, reason),
    async signal(client, { id }, { signal }) {
      const { name = '', payload } = signal ?? {}
      const entry = encodeMessage(client, id, { kind: 'signal', name, payload, id: undefined })
      return (await trySendSignal(client, id, entry)) === undefined
    },
  },
}

/** @throws {InvalidArgumentError} */
export function requireAction(kind: JobKind, action: WorkAction, target: WorkTarget): void {
  requireOneOf(`action on a ${kind}`, action, [
    ...new Set([...Object.keys(commands[kind]), 'pause', 'resume']),
  ])
  if (action === 'signal')
    requireText('name of the signal', target.signal?.name as string, nameLengthMax)
  if (action === 'reschedule') requireChange(target)
  if (commands[kind][action] === undefined && (target.ids ?? target.filter) !== undefined)
    throw new InvalidArgumentError(`${action} applies to a whole name; expected no ids or filter`)
}

function requireChange({ dueAtMs, priority }: WorkTarget): void {
  if (dueAtMs === undefined && priority === undefined)
    throw new InvalidArgumentError('reschedule changes nothing; expected a time or a priority')
  if (dueAtMs !== undefined) requireInteger('the time', dueAtMs, 0, neverMs - 1)
  if (priority !== undefined) requireInteger('priority', priority, 0, 1_000)
}

interface ActionRequest {
  readonly node: HoldfastNode
  readonly kind: JobKind
  readonly name: string
  readonly action: WorkAction
  readonly target: WorkTarget
}

/** @param jobs as they were just read, and compared with what the operator was shown. */
export async function applyAction(
  request: ActionRequest,
  jobs: readonly StoredJob[],
): Promise<WorkActResult> {
  const { node, kind, name, action, target } = request
  const command = commands[kind][action] as Command
  const clients = new Map<string, JobClient>()
  const getDefinition = openOnce(() => inferDefinition(node, kind, name))
  const progress = new ActionProgress(node, name, action)
  const keyId = currentKeyId(node.encryption)

  /** Otherwise the action would write a value that the job's workers cannot read. */
  async function requireSecret(client: JobClient, job: StoredJob): Promise<void> {
    client.values.decodeInput(job)
    if (keyIdOf(job.input) === keyId) return
    const inferred = await getDefinition()
    // During a rotation the workers differ, and each can read both secrets.
    if (!inferred.keyIds.includes(keyId)) requireSameEncryption(node, inferred, true)
  }

  /** A client applies its own retention when it ends a job, so each stored retention needs a client. */
  function getClient(job: StoredJob): JobClient {
    const { retainMs, retainFailedMs } = parseMeta(job.meta)
    const retention = {
      ...(retainMs !== undefined && { retainMs }),
      ...(retainFailedMs !== undefined && { retainFailedMs }),
    }
    const key = JSON.stringify(retention)
    const client =
      clients.get(key) ?? createJobClient({ node, name, kind, isPublished: false, ...retention })
    clients.set(key, client)
    return client
  }

  try {
    return await applyEach(jobs, async (job) => {
      const client = getClient(job)
      // The discard of a child that is still reporting writes its result to the parent.
      const isPlainDiscard = action === 'discard' && job.state !== 'reporting'
      const writesNoValue = action === 'run-now' || isPlainDiscard
      if (!writesNoValue) await requireSecret(client, job)
      // If the operator chose the job by its status, the command may write only while the job still has it.
      const isPinned = (target.filter ?? target.revisions) !== undefined
      const result = await command(
        isPinned ? pinStatus(client, job) : client,
        job,
        target,
        getDefinition,
      )
      if (result === true) return progress.judge(client, job)
      return result || notAllowed(job.status)
    })
  } finally {
    for (const client of clients.values()) await client.close(new Error('the action has ended'))
  }
}
