/**
 * The forms on jobs and runs: begin, reschedule and fork.
 */

import { KeyReusedError } from '../../../../core/errors/errors.ts'
import { requireInteger, requireText } from '../../../../core/options/arguments.ts'
import type { JobKind } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { JobClient } from '../../../../features/jobs/core/internal-types.ts'
import { requireAdmin } from '../../../../features/jobs/core/options.ts'
import { prepareJob } from '../../../../features/jobs/core/producer.ts'
import { parseMeta, versionOf } from '../../../../features/jobs/core/values.ts'
import { readHistory } from '../../../../features/jobs/workflow/client/view.ts'
import { forkRun } from '../../../../features/jobs/workflow/fork/fork.ts'
import {
  findForkCall,
  selectForkEntries,
} from '../../../../features/jobs/workflow/fork/fork-history.ts'
import { nameLengthMax } from '../../../../features/jobs/workflow/replay/call-plans.ts'
import { forkIds, forksMax } from '../runs/forks.ts'
import type { ForkPoint } from '../runs/types.ts'
import {
  checkInput,
  inferDefinition,
  inputHint,
  requireJob,
  requireSameEncryption,
  requireVersion,
  suggestVersion,
  versionHint,
  withJobClient,
} from './definition.ts'
import {
  checkField,
  conflictError,
  type Form,
  formatInput,
  formError,
  hashRevision,
  parseInput,
  requireNewId,
} from './fields.ts'
import type { FormFields } from './types.ts'

export const begin: Form = {
  async open(node, { kind, name }) {
    const definition = await inferDefinition(node, kind as JobKind, name)
    requireSameEncryption(node, definition)
    return {
      values: { id: node.runtime.random.id('console'), version: suggestVersion(definition) },
      hints: { input: inputHint(definition), version: versionHint(definition) },
    }
  },
  async submit(node, { kind, name, fields }) {
    const { dueAtMs, priority, group, tags } = fields
    const id = requireNewId(fields)
    const input = await parseInput(fields.input)
    const definition = await inferDefinition(node, kind as JobKind, name)
    requireSameEncryption(node, definition)
    const { version, timeoutMs } = requireVersion(definition, fields.version)
    const options = {
      id,
      ...(dueAtMs !== undefined && { dueAtMs }),
      ...(priority && { priority }),
      ...(group && { group }),
      ...(tags && { tags }),
    }
    return withJobClient(node, definition, async (client) => {
      const job = await checkField('input', () =>
        prepareJob(client, input, options, { version, timeoutMs }),
      )
      await checkInput(definition, version, client.values.decodeInput(job))
      const { isNew } = await client.add(job).catch((error: unknown) => {
        if (!(error instanceof KeyReusedError)) throw error
        throw formError(
          `the id "${id}" is taken, with another input; choose a new one`,
          'id',
          error,
        )
      })
      return { id, isApplied: isNew }
    })
  },
}

const queued = ['delayed', 'waiting'] as const
const revisionOfJob = (node: HoldfastNode, { input, meta }: StoredJob): string =>
  hashRevision(node, [input, meta])
const notQueuedError = (status: string): Error =>
  formError(`the job is ${status}; only a delayed or waiting job can be rescheduled`)

export const reschedule: Form = {
  async open(node, { name, id }) {
    const definition = await inferDefinition(node, 'job', name)
    const job = await requireJob(definition, id)
    if (job.status !== 'delayed' && job.status !== 'waiting') throw notQueuedError(job.status)
    const values = { dueAtMs: job.dueAtMs, priority: job.priority }
    const version = versionOf(parseMeta(job.meta))
    try {
      const input = await withJobClient(node, definition, async (client) =>
        client.values.decodeInput(job),
      )
      return {
        values: { ...values, input: formatInput(input), revision: revisionOfJob(node, job) },
        hints: { input: `It stays in version ${version}. ${inputHint(definition, version)}` },
      }
    } catch {
      // Time and priority are not encrypted.
      return {
        values,
        hints: { input: 'The console cannot read the input, so it stays as it is.' },
      }
    }
  },
  async submit(node, { name, id, fields }) {
    const { dueAtMs: atMs, input: text } = fields
    const priority = fields.priority === null ? 0 : fields.priority
    if ((atMs ?? priority ?? text) === undefined) return { id, isApplied: false }
    const definition = await inferDefinition(node, 'job', name)
    requireAdmin(definition.store, 'reschedule')
    const job = await requireJob(definition, id)

    async function replaceInput({ values }: JobClient): Promise<{ input: string; meta: string }> {
      const stored = values.decodeInput(job)
      requireSameEncryption(node, definition, true)
      const parsed = await parseInput(text, stored)
      const isRepeat = formatInput(parsed) === formatInput(stored)
      if (!isRepeat && fields.revision !== revisionOfJob(node, job))
        throw conflictError('the input')
      const { isDebounced: _, ...storedMeta } = parseMeta(job.meta)
      const input = await checkField('input', () => values.encodeInput(id, parsed))
      const meta = JSON.stringify(storedMeta)
      await checkInput(definition, versionOf(storedMeta), values.decodeInput({ id, input, meta }))
      return { input, meta }
    }

    return withJobClient(node, definition, async (client) => {
      const change = text === undefined ? {} : await replaceInput(client)
      const move = { to: 'reschedule', atMs, priority, ...change } as const
      const result = await client.write({ id, from: queued, move })
      if (result.outcome === 'applied') return { id, isApplied: true }
      throw notQueuedError(result.outcome === 'absent' ? 'gone' : result.status)
    })
  },
}

function parseForkPoint({ before, number = 1 }: FormFields): ForkPoint {
  requireText('the step', before as string, nameLengthMax)
  requireInteger('the number of the step', number, 1, Number.MAX_SAFE_INTEGER)
  return { before: before as string, number }
}

export const fork: Form = {
  /** Also refuses what `submit` would, so that the operator learns it when choosing the step. */
  async open(node, { name, id, fields }) {
    const definition = await inferDefinition(node, 'workflow', name)
    requireSameEncryption(node, definition, true)
    const run = await requireJob(definition, id)
    await withJobClient(node, definition, async (client) => {
      const history = await readHistory(client, id)
      await checkField('before', () =>
        selectForkEntries(
          client,
          run,
          history,
          findForkCall(`run "${id}"`, history, parseForkPoint(fields)),
        ),
      )
    })
    const ids = forkIds(node, id)
    const taken = new Set((await definition.store.get(name, ids)).map((item) => item.id))
    const freeId = ids.find((item) => !taken.has(item))
    if (freeId === undefined) throw formError(`the run has ${forksMax} forks; discard one first`)
    const version = versionOf(parseMeta(run.meta))
    const isMissing =
      definition.source === 'workers' &&
      !definition.versions.some((item) => item.version === version)
    const hint = isMissing
      ? `No live worker has version ${version}, so the fork will wait.`
      : undefined
    return { values: { id: freeId }, hints: { before: hint } }
  },
  async submit(node, { name, id, fields }) {
    const forkId = requireNewId(fields)
    const point = await checkField('before', () => parseForkPoint(fields))
    const definition = await inferDefinition(node, 'workflow', name)
    requireSameEncryption(node, definition, true)
    await requireJob(definition, id)
    return withJobClient(node, definition, async (client) => {
      const isNew = (await client.get(forkId)) === undefined
      const forking = forkRun(client, id, { ...point, id: forkId }).catch((error: unknown) => {
        throw error instanceof KeyReusedError ? conflictError('the list of forks') : error
      })
      return { id: await checkField('before', () => forking), isApplied: isNew }
    })
  },
}
