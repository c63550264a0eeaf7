/**
 * Merges the stored work of several services. For each kind of work, they may share a store or have separate ones.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { commandFailure } from '../../../observability/publications.ts'
import type { ActionLog } from '../../work/action-log.ts'
import type { WorkActed, WorkEntry, WorkKind } from '../../work/contract.ts'
import type { FormRequest } from '../../work/forms/contract.ts'
import { addReports, type SearchReport } from '../../work/search/contract.ts'
import { workSources } from '../../work/sources.ts'
import type { ActRequest, Found, StoredWork } from '../../work/stored-work.ts'
import { readEach } from '../../work/stores.ts'
import { askAll, holders, type Lender } from './holders.ts'
import { mergedHistory } from './merged-history.ts'

/** @param providers returns the ready services in a fixed order, and at least one. */
export function mergedWork(lenders: () => readonly Lender[]): StoredWork {
  const { distinct, names, of } = holders(lenders)
  const kinds = Object.keys(workSources) as WorkKind[]

  /** A form goes to one service only: the first that has its entry, or else its name. */
  async function workFor(request: FormRequest): Promise<StoredWork> {
    const { kind, name, id } = Object(request) as FormRequest
    const all = await of(kind, name)
    for (const { work } of all.length > 1 && id !== undefined ? all : [])
      if ((await work.show(kind, name, id as string)) !== undefined) return work
    return (all[0] as Lender).work
  }

  return {
    form: async (request) => (await workFor(request)).form(request),
    submit: async (request) => (await workFor(request)).submit(request),
    kinds,
    names,
    log: mergedLog(lenders),
    history: (kind, query) => mergedHistory({ distinct, of }, kind, query),
    async workers(name) {
      const stores = [...new Set([...distinct('job'), ...distinct('workflow')])]
      const all = await askAll(stores, ({ work }) => work.workers(name))
      return uniqueBy(all.flat(), (worker) => `${worker.id}/${worker.name}`)
    },
    async list(kind, name, query) {
      const entries: WorkEntry[] = []
      let report: SearchReport = {}
      const stops = stopsOf(await of(kind, name), query.after)
      for (const { lender, after } of stops) {
        const limit = query.limit - entries.length
        if (entries.length > 0 && limit <= 0)
          return { ...report, entries, next: cursorOf(lender, '') }
        const page = await lender.work.list(kind, name, { ...query, after, limit })
        entries.push(...page.entries)
        report = addReports(report, page)
        if (page.next !== undefined)
          return { ...report, entries, next: cursorOf(lender, page.next) }
      }
      return { ...report, entries }
    },
    async find(id) {
      const all = await askAll([...new Set(kinds.flatMap(distinct))], ({ work }) => work.find(id))
      return {
        entries: uniqueBy(
          all.flatMap(({ entries }) => entries),
          ({ kind, name }) => `${kind}/${name}`,
        ),
        failures: uniqueBy(
          all.flatMap(({ failures }) => failures),
          ({ kind }) => kind,
        ),
      } satisfies Found
    },
    async show(kind, name, id) {
      // All stores are queried, because a new entry can be requested before its name is listed.
      const all = await askAll(distinct(kind), ({ work }) => work.show(kind, name, id))
      return all.find((detail) => detail !== undefined)
    },
    async act(request) {
      const { kind, name, ids, after } = Object(request) as ActRequest
      if (!Array.isArray(ids))
        return actInTurn(
          stopsOf(await of(kind, name), after).map(({ lender, after }) => ({
            lender,
            request: { ...request, after },
          })),
        )
      return actInTurn(await byOwner(distinct(kind), request, ids))
    },
  }
}

interface Turn {
  readonly lender: Lender
  readonly request: ActRequest
}

/** Each id goes to one service only: the first that has it, whose entry the console shows. */
async function byOwner(
  all: readonly Lender[],
  request: ActRequest,
  ids: readonly string[],
): Promise<Turn[]> {
  // The service refuses a list that is empty or too long.
  if (all.length === 1 || ids.length === 0 || ids.length > 1_000)
    return all.slice(0, 1).map((lender) => ({ lender, request }))
  const turns: Turn[] = []
  let left = [...new Set(ids)]
  for (const lender of all) {
    const has = await readEach(left, (id) => lender.work.show(request.kind, request.name, id))
    const own = left.filter((_, at) => has[at] !== undefined)
    left = left.filter((_, at) => has[at] === undefined)
    if (own.length > 0) turns.push({ lender, request: { ...request, ids: own } })
  }
  // Absent ids are skipped, and logged as such.
  const lender = turns[0]?.lender ?? (all[0] as Lender)
  if (left.length > 0) turns.push({ lender, request: { ...request, ids: left } })
  return turns
}

async function actInTurn(turns: readonly Turn[]): Promise<WorkActed> {
  const counts = { applied: 0, skipped: 0 }
  for (const { lender, request } of turns) {
    const done = counts.applied + counts.skipped
    const countMax = request.countMax && request.countMax - done
    if (done > 0 && countMax === 0) break
    const acted = await lender.work
      .act({ ...request, countMax })
      .catch((error: unknown): WorkActed => {
        if (counts.applied === 0) throw error
        return { applied: 0, skipped: 0, failure: commandFailure(error).error }
      })
    counts.applied += acted.applied
    counts.skipped += acted.skipped
    if (acted.failure !== undefined) return { ...counts, failure: acted.failure }
    if (acted.next !== undefined) return { ...counts, next: cursorOf(lender, acted.next) }
  }
  return counts
}

const cursorOf = ({ service }: Lender, after: string): string =>
  `${encodeURIComponent(service)}:${after}`

/** Returns the remaining stores, starting at the cursor. */
function stopsOf(all: readonly Lender[], cursor: string | undefined) {
  if (cursor === undefined) return all.map((lender) => ({ lender, after: undefined }))
  const from = all.findIndex((lender) => String(cursor).startsWith(cursorOf(lender, '')))
  if (from === -1)
    throw new InvalidArgumentError('after belongs to a service that is not ready; start again')
  return all.slice(from).map((lender, at) => ({
    lender,
    after: (at === 0 && cursor.slice(cursorOf(lender, '').length)) || undefined,
  }))
}

/** An action is logged in the store of the service that applied it. Keys sort by time in all stores. */
function mergedLog(lenders: () => readonly Lender[]): ActionLog {
  return {
    begin: (intent) => (lenders()[0] as Lender).work.log.begin(intent),
    async list(page) {
      const pages = await askAll(lenders(), ({ work }) => work.log.list(page))
      const all = uniqueBy(
        pages.flatMap(({ actions }) => actions),
        ({ key }) => key,
      ).sort((one, other) => (one.key < other.key ? -1 : 1))
      const actions = all.slice(0, page.limit)
      return { actions, next: all.length < page.limit ? undefined : actions.at(-1)?.key }
    },
  }
}

function uniqueBy<Item>(items: readonly Item[], keyOf: (item: Item) => string): Item[] {
  const seen = new Set<string>()
  return items.filter((item) => !seen.has(keyOf(item)) && seen.add(keyOf(item)))
}
