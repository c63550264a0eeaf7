/**
 * Merges the stored work of several services. For each kind of work, they may share a store or have separate ones.
 *
 * A read asks one service of each store. A list, and an action on a filter, go through the stores one after another, so their
 * cursor is `SERVICE:CURSOR`. An action on an id goes to only one service, so that it is never applied twice.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { commandFailure } from '../../../../core/observability/publications.ts'
import type { RuleChange, RuleTarget } from '../../../../features/rules/types.ts'
import type { ActionLog } from '../../work/action-log.ts'
import { listSelected } from '../../work/batches.ts'
import type { FormRequest } from '../../work/forms/types.ts'
import { type HistoryQuery, mergeHistories, type WorkHistory } from '../../work/history.ts'
import { unreadableList } from '../../work/locks/stored-locks.ts'
import type { Eviction, LockList, StoredLocks } from '../../work/locks/types.ts'
import { addResults, noResult, sharesIds } from '../../work/results.ts'
import type { OperatorRules, UnsetRuleRequest } from '../../work/rules/types.ts'
import { addReports, type SearchReport } from '../../work/search/report.ts'
import { workSources } from '../../work/sources.ts'
import type { ActRequest, FindResult, StoredWork } from '../../work/stored-work.ts'
import { readEach } from '../../work/stores.ts'
import type { Selected, WorkActResult, WorkEntry, WorkKind } from '../../work/types.ts'
import {
  createStoreDirectory,
  type Provider,
  queryAll,
  type StoreDirectory,
} from './store-directory.ts'

/** @param providers returns the ready services in a fixed order, and at least one. */
export function createMergedWork(providers: () => readonly Provider[]): StoredWork {
  const { distinct, names, locate } = createStoreDirectory(providers)
  const kinds = Object.keys(workSources) as WorkKind[]

  /** A form goes to one service only: the first that has its entry, or else its name. */
  async function workFor(request: FormRequest): Promise<StoredWork> {
    const { kind, name, id } = Object(request) as FormRequest
    const all = await locate(kind, name)
    if (all.length > 1 && id !== undefined) {
      for (const { work } of all) if ((await work.show(kind, name, id)) !== undefined) return work
    }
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
      for (const { provider, after } of positions) {
        const limit = query.limit - entries.length
        if (entries.length > 0 && limit <= 0)
          return { ...report, entries, next: toCursor(provider, '') }
        const page = await provider.work.list(kind, name, { ...query, after, limit })
        entries.push(...page.entries)
        const isPartial = report.isPartial || page.isPartial
        report = { ...addReports(report, page), ...(isPartial && { isPartial }) }
        if (page.next !== undefined)
          return { ...report, entries, next: toCursor(provider, page.next) }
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
          resumeFrom(await locate(kind, name), after).map(({ provider, after }) => ({
            provider,
            request: { ...request, after },
          })),
        )
      return applyBatches(await splitByOwner(distinct(kind), request, ids))
    },
  }
}

interface Batch {
  readonly provider: Provider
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
    return all.slice(0, 1).map((provider) => ({ provider, request }))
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
    if (owned.length > 0) batches.push({ provider, request: narrow(owned) })
  }
  // Absent ids are skipped, and logged as such.
  const provider = batches[0]?.provider ?? (all[0] as Provider)
  if (remaining.length > 0) batches.push({ provider, request: narrow(remaining) })
  return batches
}

/** Stops at a failure, and at a store that has more matches. It throws only if nothing was changed. */
async function applyBatches(batches: readonly Batch[]): Promise<WorkActResult> {
  let total = noResult
  for (const { provider, request } of batches) {
    const done = total.applied + total.skipped
    const countMax = request.countMax && request.countMax - done
    if (done > 0 && countMax === 0) break
    const result = await provider.work
      .act({ ...request, countMax })
      .catch((error: unknown): WorkActResult => {
        if (total.applied === 0) throw error
        return { ...noResult, failure: commandFailure(error).error }
      })
    total = addResults(total, result)
    if (total.failure !== undefined) return total
    if (result.next !== undefined) return { ...total, next: toCursor(provider, result.next) }
  }
  return total
}

const toCursor = ({ service }: Provider, after: string): string =>
  `${encodeURIComponent(service)}:${after}`

/** Returns the remaining stores, starting at the cursor. */
function resumeFrom(all: readonly Provider[], cursor: string | undefined) {
  if (cursor === undefined) return all.map((provider) => ({ provider, after: undefined }))
  const from = all.findIndex((provider) => String(cursor).startsWith(toCursor(provider, '')))
  if (from === -1)
    throw new InvalidArgumentError('after belongs to a service that is not ready; start again')
  return all.slice(from).map((provider, at) => ({
    provider,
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
  const firsts = new Map<string, Item>()
  for (const item of items) if (!firsts.has(keyOf(item))) firsts.set(keyOf(item), item)
  return [...firsts.values()]
}

/** The history in the stores of several services. A store that services share counts once. */
async function readMergedHistory(
  { distinct, locate }: Pick<StoreDirectory, 'distinct' | 'locate'>,
  kind: WorkKind,
  query: HistoryQuery,
): Promise<WorkHistory[]> {
  const providers = query.name === undefined ? distinct(kind) : await locate(kind, query.name)
  const results = await queryAll(providers, async (provider) =>
    (await provider.work.history(kind, query)).map((history) => ({ provider, history })),
  )
  const merged = new Map<string, WorkHistory>()
  for (const { provider, history } of results.flat()) {
    const owners: readonly Provider[] =
      results.length > 1 ? await locate(kind, history.name) : providers
    if (!owners.includes(provider)) continue
    const earlier = merged.get(history.name)
    merged.set(history.name, earlier ? mergeHistories(earlier, history) : history)
  }
  return [...merged.values()]
}

/** Merges the locks of several services, which may share a store or have separate ones. */
export function createMergedLocks(providers: () => readonly Provider[]): StoredLocks {
  /** The first service whose store has such a holder, or else the first that can be read. */
  async function locate({ lease, token }: Eviction) {
    const results = await Promise.allSettled(
      providers().map(async ({ work: { locks } }) => ({ locks, lock: await locks.show(lease) })),
    )
    const read = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
    const owner = read.find(({ lock }) =>
      lock.holders.some((holder) => token === undefined || holder.token === token),
    )
    const found = owner ?? read[0]
    if (found === undefined) throw (results[0] as PromiseRejectedResult).reason
    return found
  }

  return {
    async list(query) {
      const all = await queryAll(providers(), ({ work }) =>
        work.locks.list(query).catch(unreadableList),
      )
      return all.reduce(mergeLists)
    },
    show: async (lease) => (await locate({ lease })).lock,
    evict: async (eviction) => (await locate(Object(eviction))).locks.evict(eviction),
  }
}

/** Counts are not added, because services that share a store count the same leases. */
function mergeLists(a: LockList, b: LockList): LockList {
  const known = new Set(a.locks.map(({ lease }) => lease))
  return {
    locks: [...a.locks, ...b.locks.filter(({ lease }) => !known.has(lease))],
    more: Math.max(a.more, b.more),
    hidden: Math.max(a.hidden, b.hidden),
    lagMs: a.lagMs === undefined || b.lagMs === undefined ? undefined : Math.max(a.lagMs, b.lagMs),
    failure: a.failure ?? b.failure,
  }
}

/** Merges the dynamic rules of several services, which may share a store or have separate ones. */
function createMergedRules(providers: () => readonly Provider[]): OperatorRules {
  const readAll = () =>
    queryAll(providers(), async ({ work: { rules } }) => ({ rules, targets: await rules.list() }))

  /** One service for each store that has the target, or else the one with the most targets, which refuses it. */
  async function locate(target: string): Promise<readonly OperatorRules[]> {
    const all = await readAll()
    const owners = new Map<string, OperatorRules>()
    for (const { rules, targets } of all) {
      const found = targets.find((each) => each.target === target)
      // Services that share a store list the same processes.
      if (found) owners.set(found.processes.map(({ process }) => process).join(), rules)
    }
    if (owners.size > 0) return [...owners.values()]
    all.sort((a, b) => b.targets.length - a.targets.length)
    return all.slice(0, 1).map(({ rules }) => rules)
  }

  /** The page shows the overrides of the first store, so only that one can check what the operator saw. */
  async function changeAll<Request extends UnsetRuleRequest, Result>(
    request: Request,
    change: (rules: OperatorRules, request: Request) => Promise<Result>,
  ): Promise<Result[]> {
    const [first, ...others] = await locate(Object(request).target)
    if (first === undefined) return []
    const result = await change(first, request)
    const unchecked = { ...request, seen: undefined }
    return [result, ...(await Promise.all(others.map((rules) => change(rules, unchecked))))]
  }

  return {
    async list() {
      const merged = new Map<string, RuleTarget>()
      for (const next of (await readAll()).flatMap(({ targets }) => targets)) {
        const known = merged.get(next.target)
        merged.set(next.target, known === undefined ? next : withProcesses(known, next))
      }
      return [...merged.values()]
    },
    async history() {
      const all = (await queryAll(providers(), ({ work }) => work.rules.history())).flat()
      const distinct = new Map(all.map((change) => [JSON.stringify(change), change]))
      return [...distinct.values()].sort((a, b) => b.atMs - a.atMs)
    },
    set: async (request) =>
      (await changeAll(request, (rules, each) => rules.set(each)))[0] as RuleChange,
    unset: async (request) =>
      (await changeAll(request, (rules, each) => rules.unset(each))).includes(true),
  }
}

function withProcesses(known: RuleTarget, { processes }: RuleTarget): RuleTarget {
  const names = new Set(known.processes.map(({ process }) => process))
  const added = processes.filter(({ process }) => !names.has(process))
  return { ...known, processes: [...known.processes, ...added] }
}
