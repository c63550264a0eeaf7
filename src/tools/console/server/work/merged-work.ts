/**
 * Merges the stored work of several services. For each kind of work, they may share a store or have separate ones.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { commandFailure } from '../../../../core/observability/publications.ts'
import type { ActionLog } from '../../work/action-log.ts'
import { listSelected } from '../../work/batches.ts'
import type { FormRequest } from '../../work/forms/types.ts'
import { addResults, noResult, sharesIds } from '../../work/results.ts'
import { addReports, type SearchReport } from '../../work/search/report.ts'
import { workSources } from '../../work/sources.ts'
import type { ActRequest, FindResult, StoredWork } from '../../work/stored-work.ts'
import { readEach } from '../../work/stores.ts'
import type { Selected, WorkActResult, WorkEntry, WorkKind } from '../../work/types.ts'
import { readMergedHistory } from './merged-history.ts'
import { createMergedLocks } from './merged-locks.ts'
import { createMergedRules } from './merged-rules.ts'
import { createStoreDirectory, type Provider, queryAll } from './store-directory.ts'

/** @param providers returns the ready services in a fixed order, and at least one. */
export function createMergedWork(providers: () => readonly Provider[]): StoredWork {
  const { distinct, names, locate } = createStoreDirectory(providers)
  const kinds = Object.keys(workSources) as WorkKind[]

  /** A form goes to one service only: the first that has its entry, or else its name. */
  async function workFor(request: FormRequest): Promise<StoredWork> {
    const { kind, name, id } = Object(request) as FormRequest
    const all = await locate(kind, name)
    for (const { work } of all.length > 1 && id !== undefined ? all : [])
      if ((await work.show(kind, name, id as string)) !== undefined) return work
    return (all[0] as Provider).work
  }

  return {
    form: async (request) => (await workFor(request)).form(request),
    submit: async (request) => (await workFor(request)).submit(request),
    kinds,
    names,
    log: createMergedLog(providers),
    locks: createMergedLocks(providers),
    rules: createMergedRules(providers),
    history: (kind, query) => readMergedHistory({ distinct, locate }, kind, query),
    async workers(name) {
      const stores = [...new Set([...distinct('job'), ...distinct('workflow')])]
      const all = await queryAll(stores, ({ work }) => work.workers(name))
      return uniqueBy(all.flat(), (worker) => `${worker.id}/${worker.name}`)
    },
    async list(kind, name, query) {
      const entries: WorkEntry[] = []
      let report: SearchReport & { isPartial?: true } = {}
      const positions = resumeFrom(await locate(kind, name), query.after)
      for (const { lender, after } of positions) {
        const limit = query.limit - entries.length
        if (entries.length > 0 && limit <= 0)
          return { ...report, entries, next: toCursor(lender, '') }
        const page = await lender.work.list(kind, name, { ...query, after, limit })
        entries.push(...page.entries)
        const isPartial = report.isPartial || page.isPartial
        report = { ...addReports(report, page), ...(isPartial && { isPartial }) }
        if (page.next !== undefined)
          return { ...report, entries, next: toCursor(lender, page.next) }
      }
      return { ...report, entries }
    },
    async find(id) {
      const all = await queryAll([...new Set(kinds.flatMap(distinct))], ({ work }) => work.find(id))
      // Services that share a store give the same answer.
      const tagged = uniqueBy(
        all.flatMap((result) => result.tagged ?? []),
        ({ kind, name }) => `${kind}/${name}`,
      )
      return {
        ...(tagged.length > 0 && { tagged }),
        entries: uniqueBy(
          all.flatMap(({ entries }) => entries),
          ({ kind, name, id, revision }) =>
            JSON.stringify([kind, name, id, sharesIds(kind) && revision]),
        ),
        failures: uniqueBy(
          all.flatMap(({ failures }) => failures),
          ({ kind }) => kind,
        ),
      } satisfies FindResult
    },
    async show(kind, name, id, revision) {
      // All stores are queried, because a new entry can be requested before its name is listed.
      const all = await queryAll(distinct(kind), ({ work }) => work.show(kind, name, id, revision))
      const details = all.filter((detail) => detail !== undefined)
      return details.find((detail) => detail.revision === revision) ?? details[0]
    },
    async act(request) {
      const { kind, name, ids, after } = Object(request) as ActRequest
      if (!Array.isArray(ids))
        return applyBatches(
          resumeFrom(await locate(kind, name), after).map(({ lender, after }) => ({
            lender,
            request: { ...request, after },
          })),
        )
      return applyBatches(await splitByOwner(distinct(kind), request, ids))
    },
  }
}

interface Batch {
  readonly lender: Provider
  readonly request: ActRequest
}

/** Each id goes to one service only: the first that has it, whose entry the console shows. */
async function splitByOwner(
  all: readonly Provider[],
  request: ActRequest,
  ids: readonly string[],
): Promise<Batch[]> {
  // The service refuses a list that is empty or too long.
  if (all.length === 1 || ids.length === 0 || ids.length > 1_000)
    return all.slice(0, 1).map((provider) => ({ lender: provider, request }))
  const batches: Batch[] = []
  const narrow = (selected: readonly Selected[]): ActRequest => ({
    ...request,
    ids: selected.map(({ id }) => id),
    revisions: request.revisions && selected.map(({ revision }) => revision as string),
  })
  let remaining = listSelected(request)
  for (const provider of all) {
    const details = await readEach(remaining, ({ id, revision }) =>
      provider.work.show(request.kind, request.name, id, revision),
    )
    const owned = remaining.filter((_, at) => details[at] !== undefined)
    remaining = remaining.filter((_, at) => details[at] === undefined)
    if (owned.length > 0) batches.push({ lender: provider, request: narrow(owned) })
  }
  // Absent ids are skipped, and logged as such.
  const provider = batches[0]?.lender ?? (all[0] as Provider)
  if (remaining.length > 0) batches.push({ lender: provider, request: narrow(remaining) })
  return batches
}

async function applyBatches(batches: readonly Batch[]): Promise<WorkActResult> {
  let total = noResult
  for (const { lender, request } of batches) {
    const done = total.applied + total.skipped
    const countMax = request.countMax && request.countMax - done
    if (done > 0 && countMax === 0) break
    const result = await lender.work
      .act({ ...request, countMax })
      .catch((error: unknown): WorkActResult => {
        if (total.applied === 0) throw error
        return { ...noResult, failure: commandFailure(error).error }
      })
    total = addResults(total, result)
    if (total.failure !== undefined) return total
    if (result.next !== undefined) return { ...total, next: toCursor(lender, result.next) }
  }
  return total
}

const toCursor = ({ service }: Provider, after: string): string =>
  `${encodeURIComponent(service)}:${after}`

/** Returns the remaining stores, starting at the cursor. */
function resumeFrom(all: readonly Provider[], cursor: string | undefined) {
  if (cursor === undefined) return all.map((provider) => ({ lender: provider, after: undefined }))
  const from = all.findIndex((provider) => String(cursor).startsWith(toCursor(provider, '')))
  if (from === -1)
    throw new InvalidArgumentError('after belongs to a service that is not ready; start again')
  return all.slice(from).map((provider, at) => ({
    lender: provider,
    after: (at === 0 && cursor.slice(toCursor(provider, '').length)) || undefined,
  }))
}

/** An action is logged in the store of the service that applied it. Keys sort by time in all stores. */
function createMergedLog(providers: () => readonly Provider[]): ActionLog {
  return {
    begin: (intent) => (providers()[0] as Provider).work.log.begin(intent),
    async list(page) {
      const pages = await queryAll(providers(), ({ work }) => work.log.list(page))
      const all = uniqueBy(
        pages.flatMap(({ actions }) => actions),
        ({ key }) => key,
      ).sort((a, b) => (a.key < b.key ? -1 : 1))
      const actions = all.slice(0, page.limit)
      return { actions, next: all.length < page.limit ? undefined : actions.at(-1)?.key }
    },
  }
}

function uniqueBy<Item>(items: readonly Item[], keyOf: (item: Item) => string): Item[] {
  const seen = new Set<string>()
  return items.filter((item) => !seen.has(keyOf(item)) && seen.add(keyOf(item)))
}
