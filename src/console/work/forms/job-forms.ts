/**
 * The forms on jobs and runs: begin, reschedule and fork.
 */

import { KeyReusedError } from '../../../errors.ts'
import type { JobClient } from '../../../jobs/core/internal-types.ts'
import { requireAdmin } from '../../../jobs/core/options.ts'
import { prepareJob } from '../../../jobs/core/producer.ts'
import { parseMeta, versionOf } from '../../../jobs/core/values.ts'
import { forkRun } from '../../../jobs/workflow/client/fork.ts'
import { findForkCall, selectForkEntries } from '../../../jobs/workflow/client/fork-history.ts'
import { readHistory } from '../../../jobs/workflow/client/view.ts'
import { nameLengthMax } from '../../../jobs/workflow/replay/call-plans.ts'
import { requireInteger, requireText } from '../../../ports/arguments.ts'
import type { JobKind } from '../../../ports/jobs/job-store.ts'
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { ForkPoint } from '../runs/contract.ts'
import { forkIds, forksMax } from '../runs/forks.ts'
import type { FormFields } from './contract.ts'
import {
  checkInput,
  chosenVersion,
  definitionOf,
  inputHint,
  requireSameEncryption,
  storedJob,
  suggestedVersion,
  versionHint,
  withJobClient,
} from './definition.ts'
import {
  atField,
  changedMeanwhile,
  type Form,
  inputText,
  newId,
  parsedInput,
  refused,
  revisionOf,
} from './fields.ts'

export const begin: Form = {
  async open(node, { kind, name }) {
    const known = await definitionOf(node, kind as JobKind, name)
    requireSameEncryption(node, known)
    return {
      values: { id: node.runtime.random.id('console'), version: suggestedVersion(known) },
      hints: { input: inputHint(known), version: versionHint(known) },
    }
  },
  async submit(node, { kind, name, fields }) {
    const { dueAtMs, priority, group, tags } = fields
    const id = newId(fields)
    const input = await parsedInput(fields.input)
    const known = await definitionOf(node, kind as JobKind, name)
    requireSameEncryption(node, known)
    const { version, timeoutMs } = chosenVersion(known, fields.version)
    const options = {
      id,
      ...(dueAtMs !== undefined && { dueAtMs }),
      ...(priority && { priority }),
      ...(group && { group }),
      ...(tags && { tags }),
    }
    return withJobClient(node, known, async (client) => {
      const job = await atField('input', () =>
        prepareJob(client, input, options, { version, timeoutMs }),
      )
      await checkInput(known, version, client.values.decodeInput(job))
      const { isNew } = await client.add(job).catch((error: unknown) => {
        if (!(error instanceof KeyReusedError)) throw error
        throw refused(`the id "${id}" is taken, with another input; choose a new one`, 'id', error)
      })
      return { id, isApplied: isNew }
    })
  },
}

const queued = ['delayed', 'waiting'] as const
const revisionOfJob = (node: HoldfastNode, { input, meta }: StoredJob): string =>
  revisionOf(node, [input, meta])
const notQueued = (status: string): Error =>
  refused(`the job is ${status}; only a delayed or waiting job can be rescheduled`)

export const reschedule: Form = {
  async open(node, { name, id }) {
    const known = await definitionOf(node, 'job', name)
    const job = await storedJob(known, id)
    if (job.status !== 'delayed' && job.status !== 'waiting') throw notQueued(job.status)
    const values = { dueAtMs: job.dueAtMs, priority: job.priority }
    const version = versionOf(parseMeta(job.meta))
    try {
      const input = await withJobClient(node, known, async (client) =>
        client.values.decodeInput(job),
      )
      return {
        values: { ...values, input: inputText(input), revision: revisionOfJob(node, job) },
        hints: { input: `It stays in version ${version}. ${inputHint(known, version)}` },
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
    const known = await definitionOf(node, 'job', name)
    requireAdmin(known.store, 'reschedule')
    const job = await storedJob(known, id)

    async function replaced({ values }: JobClient): Promise<{ input: string; meta: string }> {
      const stored = values.decodeInput(job)
      requireSameEncryption(node, known, true)
      const parsed = await parsedInput(text, stored)
      const isRepeat = inputText(parsed) === inputText(stored)
      if (!isRepeat && fields.revision !== revisionOfJob(node, job))
        throw changedMeanwhile('the input')
      const { isDebounced: _, ...kept } = parseMeta(job.meta)
      const input = await atField('input', () => values.encodeInput(id, parsed))
      const meta = JSON.stringify(kept)
      await checkInput(known, versionOf(kept), values.decodeInput({ id, input, meta }))
      return { input, meta }
    }

    return withJobClient(node, known, async (client) => {
      const change = text === undefined ? {} : await replaced(client)
      const move = { to: 'reschedule', atMs, priority, ...change } as const
      const written = await client.write({ id, from: queued, move })
      if (written.outcome === 'applied') return { id, isApplied: true }
      throw notQueued(written.outcome === 'absent' ? 'gone' : written.status)
    })
  },
}

function pointOf({ before, number = 1 }: FormFields): ForkPoint {
  requireText('the step', before as string, nameLengthMax)
  requireInteger('the number of the step', number, 1, Number.MAX_SAFE_INTEGER)
  return { before: before as string, number }
}

export const fork: Form = {
  /** Also refuses what `submit` would, so that the operator learns it when choosing the step. */
  async open(node, { name, id, fields }) {
    const known = await definitionOf(node, 'workflow', name)
    requireSameEncryption(node, known, true)
    const run = await storedJob(known, id)
    await withJobClient(node, known, async (client) => {
      const history = await readHistory(client, id)
      await atField('before', () =>
        selectForkEntries(
          client,
          run,
          history,
          findForkCall(`run "${id}"`, history, pointOf(fields)),
        ),
      )
    })
    const ids = forkIds(node, id)
    const taken = new Set((await known.store.get(name, ids)).map((one) => one.id))
    const free = ids.find((one) => !taken.has(one))
    if (free === undefined) throw refused(`the run has ${forksMax} forks; discard one first`)
    const version = versionOf(parseMeta(run.meta))
    const isMissing =
      known.source === 'workers' && !known.versions.some((one) => one.version === version)
    const hint = isMissing
      ? `No live worker has version ${version}, so the fork will wait.`
      : undefined
    return { values: { id: free }, hints: { before: hint } }
  },
  async submit(node, { name, id, fields }) {
    const own = newId(fields)
    const point = await atField('before', () => pointOf(fields))
    const known = await definitionOf(node, 'workflow', name)
    requireSameEncryption(node, known, true)
    await storedJob(known, id)
    return withJobClient(node, known, async (client) => {
      const isNew = (await client.get(own)) === undefined
      const forking = forkRun(client, id, { ...point, id: own }).catch((error: unknown) => {
        throw error instanceof KeyReusedError ? changedMeanwhile('the list of forks') : error
      })
      return { id: await atField('before', () => forking), isApplied: isNew }
    })
  },
}
