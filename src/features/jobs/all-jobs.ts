/**
 * `allJobs()`: reads the jobs and workflow runs of every name.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireNode, requireOneOf, requireOptions } from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'
import { type JobKind, type JobName, listUserNames } from '../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { limitListing, limitRead } from '../../core/primitives/calls/limited-reads.ts'
import { statusesByKind } from './core/job-client.ts'
import { listAliases, listNames, toListedJob } from './core/listing.ts'
import { isInvalidId, requireJobName, requireKey } from './core/options.ts'
import { countJobs, listByCreation, parseCursor, readNames, toQuery } from './core/search/search.ts'
import type { JobSummary, Listed, PagedListOptions, UnreadableValues } from './core/types.ts'
import { createJobValues } from './core/values.ts'
import type { WorkflowStatus } from './workflow/types.ts'

export interface AllJobsFilter extends Omit<PagedListOptions<WorkflowStatus>, 'orderBy'> {
  /** @defaultValue all */
  readonly name?: string | readonly string[]
  /** @defaultValue both */
  readonly kind?: JobKind
}

/** A job or run. Its `input` is as it was stored, without `upgrade`. */
export interface NamedJobSummary extends JobSummary<unknown, unknown, WorkflowStatus> {
  readonly name: string
  readonly kind: JobKind
  /** Present if a stored value cannot be decrypted or decoded. That value is then `undefined`. */
  readonly unreadable?: UnreadableValues
}

export interface AllJobs {
  /** The names that any process has used in this namespace, sorted. */
  names(): Promise<JobName[]>
  /** @throws {InvalidArgumentError} several names have this id. `details.names` lists them, and `name` chooses one. */
  find(
    id: string,
    options?: Pick<AllJobsFilter, 'name' | 'kind' | 'signal'>,
  ): Promise<NamedJobSummary | undefined>
  /** Lists by creation, newest first. Pages that continue with `after` neither skip nor repeat, even while statuses change. */
  list(filter?: AllJobsFilter): AsyncIterable<Listed<NamedJobSummary>>
  /** The exact number that `list` selects with this filter, on all its pages. */
  count(filter?: AllJobsFilter): Promise<number>
}

const aliases = { names: 'name', queue: 'name', type: 'kind' } as const
const findNames = optionNames<Pick<AllJobsFilter, 'name' | 'kind' | 'signal'>>(
  { name: true, kind: true, signal: true },
  aliases,
)
const filterNames = optionNames<AllJobsFilter>(
  { ...listNames, name: true, kind: true, offset: true },
  { ...listAliases, ...aliases, skip: 'offset', take: 'limit' },
)

/**
 * Finds, lists and counts the jobs and workflow runs of all names in the node's namespace. It needs none of their definitions.
 *
 * @example
 * const all = allJobs(node)
 * const filter = { status: 'failed', tags: { customer: 'c7' } } as const
 * console.log(await all.count(filter))
 * for await (const { name, id } of all.list({ ...filter, limit: 20 })) console.log(name, id)
 */
export function allJobs(node: HoldfastNode): AllJobs {
  requireNode(node)

  function check(method: string, filter: AllJobsFilter, known = filterNames) {
    const subject = `${method}() of allJobs`
    requireOptions(`options of ${subject}`, filter)
    // Even with `strict: false`, because a misspelled condition would select every job.
    requireKnownOptions(subject, filter, known)
    const { name = [], kind } = filter
    for (const one of [name].flat()) requireJobName(`name of ${subject}`, one)
    if (kind !== undefined) requireOneOf(`kind of ${subject}`, kind, ['job', 'workflow'])
    return toQuery(subject, statusesByKind.workflow, filter)
  }

  async function open(filter: AllJobsFilter) {
    const store = await node.port('jobs')
    const wanted = filter.name === undefined ? undefined : new Set([filter.name].flat())
    const kinds = new Map<string, JobKind>()
    for (const { name, kind } of await listUserNames(store))
      if ((wanted?.has(name) ?? true) && kind === (filter.kind ?? kind)) kinds.set(name, kind)
    function summarize(name: string, job: StoredJob): NamedJobSummary {
      const kind = kinds.get(name) as JobKind
      const values = createJobValues(node.encryption, name, `${kind} "${name}"`)
      const { cursor: _, ...summary } = toListedJob(values, job)
      return { name, kind, ...summary }
    }
    return { store, names: [...kinds.keys()], summarize }
  }

  return {
    names: async () => listUserNames(await node.port('jobs')),
    async find(id, options = {}) {
      const { signal } = check('find', options, findNames)
      if (isInvalidId(id)) return undefined
      requireKey('id of find() of allJobs', id)
      const { store, names, summarize } = await limitRead(node, signal, () => open(options))
      const found: NamedJobSummary[] = []
      const reads = readNames(names, signal, (one) => store.get(one, [id]))
      for await (const [name, [job]] of limitListing(node, signal, reads))
        if (job !== undefined) found.push(summarize(name, job))
      if (found.length <= 1) return found[0]
      const owners = found.map(({ name }) => name)
      throw new InvalidArgumentError(
        `the id "${id}" exists in several names (${owners.join(', ')}); choose one with find(id, { name })`,
        { details: { id, names: owners } },
      )
    },
    async *list(filter = {}) {
      const query = check('list', filter)
      const after = parseCursor(filter.after)
      const source = await limitRead(node, query.signal, () => open(filter))
      const nowMs = node.runtime.clock.wallMs()
      const matches = listByCreation(source, query, after, nowMs)
      for await (const { name, job, cursor } of limitListing(node, query.signal, matches))
        yield { ...source.summarize(name, job), cursor }
    },
    async count(filter = {}) {
      const query = check('count', filter)
      return limitRead(node, query.signal, async () => countJobs(await open(filter), query))
    },
  }
}
