/**
 * The actions on jobs and workflow runs. They are the features' own commands, on a client that has no worker.
 */

import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { requireInteger, requireOneOf, requireText } from '../../../../core/options/arguments.ts'
import type { JobKind } from '../../../../core/ports/jobs/job-store.ts'
import {
  hasEnded,
  neverMs,
  type StoredJob,
  type StoredStatus,
} from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { currentKeyId, keyIdOf } from '../../../../core/primitives/encryption/keyring.ts'
import { openOnce } from '../../../../core/runtime/lifecycle/open-once.ts'
import type { JobClient } from '../../../../features/jobs/core/internal-types.ts'
import { createJobClient } from '../../../../features/jobs/core/job-client.ts'
import { parseMeta } from '../../../../features/jobs/core/values.ts'
import { isAttachedChild, retryJob, skipIfKeyHeld } from '../../../../features/jobs/job/commands.ts'
import { cancelStoredJob } from '../../../../features/jobs/workflow/children/cancel-job.ts'
import {
  cancelCommand,
  cancelRun,
  forceRun,
  rollBackRun,
  skipStep,
} from '../../../../features/jobs/workflow/client/commands.ts'
import {
  encodeMessage,
  statusesAcceptingMessages,
  trySendSignal,
} from '../../../../features/jobs/workflow/client/messages.ts'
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
import { anyStatus } from '../search/report.ts'
import type { WorkAction, WorkFilter, WorkStatus, WorkTarget } from '../types.ts'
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

/** @returns whether it changed the job. */
type Command = (
  client: JobClient,
  job: StoredJob,
  target: WorkTarget,
  getDefinition: () => Promise<InferredDefinition>,
) => Promise<boolean>

const sharedCommands: Partial<Record<WorkAction, Command>> = {
  async discard(client, job) {
    if (job.state === 'reporting') await client.internals.notifyParent(job)
    return client.discard(job.id)
  },
  'run-again': runAgain,
  'run-now': async (client, { id }) =>
    (await client.write({ id, from: ['delayed'], move: { to: 'promote' } })).outcome === 'applied',
}

/** A worker can take a job between the last read and the write. */
const selectStatuses = (filter: WorkFilter | undefined, statuses: readonly StoredStatus[]) =>
  statuses.filter((status) => [undefined, anyStatus, status].includes(filter?.status))

const toRepairCommand =
  (repair: typeof retryRun): Command =>
  (client, { id }, { filter }) =>
    repair(client, id, filter === undefined).catch(
      filter && ((error) => skipIfRefused(client, id, error)),
    )

const commands: Readonly<Record<JobKind, typeof sharedCommands>> = {
  job: {
    ...sharedCommands,
    retry: async (client, job, { filter }) =>
      (filter === undefined || !isAttachedChild(job)) &&
      retryJob(client, job.id).catch(filter && ((error) => skipIfKeyHeld(client, job.id, error))),
    async reschedule(client, { id }, { dueAtMs: atMs, priority }) {
      const move = { to: 'reschedule', atMs, priority } as const
      return (await client.write({ id, from: ['delayed', 'waiting'], move })).outcome === 'applied'
    },
    cancel: (client, job, { filter }) =>
      cancelStoredJob(
        client,
        job,
        selectStatuses(filter, ['delayed', 'waiting', 'running']),
        filter === undefined,
      ),
  },
  workflow: {
    ...sharedCommands,
    retry: toRepairCommand(retryRun),
    resume: toRepairCommand(resumeRun),
    cancel: async (client, job, { filter }) =>
      !hasEnded(job.status) &&
      (filter === undefined
        ? cancelRun(client, job.id)
        : cancelCommand(client).apply(job, selectStatuses(filter, statusesAcceptingMessages))),
    skip: (client, { id }, { step }) => skipStep(client, id, step),
    'roll-back': (client, { id }, { reason = '' }) => rollBackRun(client, id, reason),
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

/** @returns how many it changed. */
export async function applyAction(
  request: ActionRequest,
  jobs: readonly StoredJob[],
): Promise<number> {
  const { node, kind, name, action, target } = request
  const command = commands[kind][action] as Command
  const clients = new Map<string, JobClient>()
  const getDefinition = openOnce(() => inferDefinition(node, kind, name))
  const keyId = currentKeyId(node.encryption)

  /** Otherwise the action would write a value that the job's workers cannot read. */
  async function requireSecret(client: JobClient, job: StoredJob): Promise<void> {
    client.values.decodeInput(job)
    if (keyIdOf(job.input) === keyId) return
    const inferred = await getDefinition()
    // During a rotation the workers differ, and each can read both secrets.
    if (!inferred.keyIds.includes(keyId)) requireSameEncryption(node, inferred, true)
  }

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
      if (action !== 'run-now' && (action !== 'discard' || job.state === 'reporting'))
        await requireSecret(client, job)
      return command(client, job, target, getDefinition)
    })
  } finally {
    for (const client of clients.values()) await client.close(new Error('the action has ended'))
  }
}
