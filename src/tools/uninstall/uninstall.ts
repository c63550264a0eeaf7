/**
 * Plans the removal of a namespace, or of all that Holdfast has installed, from one store. Planning changes nothing. Every step is
 * safe to repeat. Data by which a repeat finds other data is deleted last, so that an interruption leaves no orphans.
 *
 * There are three kinds of removal:
 * - `#planKeys`: on Redis, the keys of a namespace. Removing everything does this for each namespace.
 * - `#planRows`: one namespace in a SQL database. Its rows and triggers go, and the tables stay, because all namespaces share them.
 * - `#planObjects`: everything in a SQL database. Holdfast's tables, routines and triggers are dropped.
 *
 * A feed is the change log of one of the user's tables, and a guard protects a sharded table. Both put triggers on the user's
 * tables, with the id of the feed or a digest of the shards' name (the tag) in their names. The caller runs `steps` only if no
 * store has `refusals`.
 */
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import { movablePorts, type PortMark } from '../../core/ports/transfer/move-mark.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { scopeOf } from '../../drivers/shared/names.ts'
import { digestOf } from '../../features/sharding/guard/settings.ts'
import { formatList, requireStopped } from '../move/checks.ts'
import { listFeeds } from '../move/read-models.ts'
import { findPlacedPorts } from '../move/record-ports.ts'
import { allKinds, listNames, type Store } from '../move/store.ts'
import { dropObjects, listObjects, objectKinds, type SqlObject, selectTexts } from './catalog.ts'
import { equal, RowFinder } from './namespace-rows.ts'
import { feedObject, guardObject, OwnNames, sourceName } from './objects.ts'
import { countPrepared, findUnfinished, findUnfinishedRows } from './obstacles.ts'

/** One server, file or Redis database. The caller closes what these functions open. */
export interface Target {
  /** @returns `undefined` for the application's own SQLite database, which has only the tables that join its transactions. */
  openStore(namespace: string): Promise<Store | undefined>
  /** @returns `undefined` on Redis. */
  openDatabase(): Promise<DatabaseStore | undefined>
  /** A SQLite file. Other processes are detected by their locks on it, so the planner checks before it opens more connections. */
  readonly isFile: boolean
}

export interface UninstallOptions {
  readonly runtime: Runtime
  /** `undefined`: all that Holdfast has installed. */
  readonly namespace: string | undefined
  /** How long the leases of a process that may have crashed are watched. */
  readonly watchMs: number
  waiting(what: string): void
}

export interface Plan {
  /** What the steps remove, for the operator. */
  readonly removed: string[]
  readonly steps: (() => Promise<void>)[]
  /** What looks like Holdfast's, and stays. */
  readonly kept: string[]
  /** What the store knows to be on another engine. */
  readonly elsewhere: string[]
  /** Why it must not run. */
  readonly refusals: string[]
  /** It refuses too, unless the operator gives the work up. */
  readonly unfinished: string[]
  /** All that the store has. */
  readonly namespaces: string[]
}

interface Tables {
  readonly database: DatabaseStore
  readonly names: OwnNames
  readonly objects: readonly SqlObject[]
  /** Those of `objects` that Holdfast has installed here. */
  readonly own: readonly SqlObject[]
  readonly finder: RowFinder
}

export class Planner {
  readonly #target: Target
  readonly #options: UninstallOptions
  readonly #plan: Plan = {
    removed: [],
    steps: [],
    kept: [],
    elsewhere: [],
    refusals: [],
    unfinished: [],
    namespaces: [],
  }

  constructor(target: Target, options: UninstallOptions) {
    this.#target = target
    this.#options = options
  }

  async plan(): Promise<Plan> {
    const plan = this.#plan
    const { namespace } = this.#options
    // A store is opened for one namespace, but lists all of them. So when everything is removed, any name will do here.
    const first = await this.#target.openStore(namespace ?? 'holdfast')
    if (first && this.#target.isFile) await this.#checkProcesses(first, namespace ?? 'a namespace')
    const database = await this.#target.openDatabase()
    const tables = database && (await readTables(database))
    const listed = [...((await first?.namespaces()) ?? []), ...(await namespacesIn(tables))]
    // Longer names go first. On Redis, some keys of `shop` look like keys of `shop:queue`, and removing `shop` skips them for as
    // long as `shop:queue` is listed.
    plan.namespaces.push(...[...new Set(listed)].sort((one, other) => other.length - one.length))
    for (const name of namespace === undefined ? plan.namespaces : [namespace]) {
      const store = await this.#target.openStore(name)
      if (store && !this.#target.isFile) await this.#checkProcesses(store, name)
      const unfinished = store ? await findUnfinished(store) : []
      plan.unfinished.push(...unfinished.map((what) => `${what} in "${name}"`))
      const placed = store ? await findPlacedPorts(store) : []
      if (placed.length > 0) plan.elsewhere.push(`the ${placed.join(', ')} of "${name}"`)
      if (store?.keyspace) await this.#planKeys(store, name)
      else if (tables && namespace !== undefined) await this.#planRows(tables, store, name)
    }
    if (tables && namespace === undefined) await this.#planObjects(tables)
    // Only a database with this table can have prepared a branch.
    const prepared = tables?.finder.has('branch') ? await countPrepared(tables.database) : 0
    if (prepared > 0) {
      plan.refusals.push(
        `${prepared} transactions are prepared, and hold their locks. Let a service end them, or see "holdfast transactions branches"`,
      )
    }
    return plan
  }

  async #checkProcesses(store: Store, namespace: string): Promise<void> {
    const { runtime, watchMs, waiting } = this.#options
    await requireStopped(runtime, store, { namespace, watchMs, waiting }).catch(
      (error: unknown) => {
        if (!isHoldfastError(error) || error.code !== 'busy') throw error
        this.#plan.refusals.push(error.message)
      },
    )
  }

  async #planKeys(store: Store, namespace: string): Promise<void> {
    const { keyspace } = store
    const count = await keyspace?.count()
    if (!keyspace || !count) return
    const contents = (await describeContents(store)).join(', ')
    this.#plan.removed.push(`${count} keys of "${namespace}"${contents && `, with ${contents}`}`)
    this.#plan.steps.push(() => markAsRemoved(store), keyspace.delete)
  }

  async #planObjects({ objects, own, names, database, finder }: Tables): Promise<void> {
    const { removed, steps, kept, unfinished } = this.#plan
    const ownTables = new Set(own.filter(({ kind }) => kind === 'table').map(({ name }) => name))
    // A trigger of ours that this account cannot see must stop the run before the tables go.
    const dropped = [...(await hiddenTriggers(database, finder)), ...own]
    const shown = own.filter(({ kind, table }) => kind !== 'trigger' || !ownTables.has(table))
    removed.push(...describeObjects(shown))
    if (own.length > 0) steps.push(() => dropObjects(database, dropped))
    unfinished.push(...(await findUnfinishedRows(finder)))
    for (const object of objects.filter((one) => !names.has(one))) {
      const { kind, name, isHome } = object
      const isDerived = [...ownTables].some((table) => isCreatedWith(table, object))
      if (isHome && /^holdfast_/i.test(name) && !isDerived) kept.push(`your ${kind} ${name}`)
      const used = own.length > 0 ? names.findIn(object.body) : undefined
      if (used !== undefined) this.#refuseDependent(object, used)
    }
  }

  #refuseDependent({ kind, name }: SqlObject, used: string): void {
    this.#plan.refusals.push(
      `your ${kind} ${name} uses ${used}, and would fail. Change or drop it first`,
    )
  }

  async #planRows(tables: Tables, store: Store | undefined, namespace: string): Promise<void> {
    const { database, finder, objects, names } = tables
    const { removed, steps, kept, unfinished } = this.#plan
    const { rows, ambiguous } = await finder.find(namespace)
    kept.push(...ambiguous.map((path) => `"${path}", which may belong to another namespace`))
    unfinished.push(...(await findUnfinishedRows(finder, rows)))
    for (const object of objects.filter((one) => !names.has(one))) {
      const beginsJobs =
        /holdfast_begin_job/i.test(object.body) && object.body.includes(`'${namespace}'`)
      if (beginsJobs) this.#refuseDependent(object, 'holdfast_begin_job')
    }

    const feeds = (await listFeeds({ database }, namespace)).map(({ id }) => id)
    const shardScopes = rows
      .filter(({ table }) => table === 'shard')
      .flatMap(({ values }) => values)
    const triggers = await findTriggers(tables, feeds, shardScopes, namespace)
    const dropped = [...(await hiddenTriggers(database, finder, feeds)), ...triggers]
    const feedRows = feeds.flatMap((id) =>
      ['change', 'change_log', 'change_follower', 'change_feed'].map((table) =>
        equal(table, 'feed', id),
      ),
    )
    const contents = store ? await describeContents(store) : []
    const indexes = await listIndexNames(tables, namespace)
    const records = finder.records(namespace)
    const hasRecords = records[0] !== undefined && (await finder.exist(records[0]))
    const withRows = [
      ...new Set(
        [...rows, ...feedRows, ...(hasRecords ? records : [])].map(
          ({ table }) => `holdfast_${table}`,
        ),
      ),
    ]
    if (contents.length + indexes.length + withRows.length === 0) return

    removed.push(...describeObjects(triggers), ...contents)
    if (indexes.length > 0) removed.push(`search indexes (${formatList(indexes)})`)
    if (withRows.length > 0) removed.push(`the rows of "${namespace}" in ${withRows.join(', ')}`)
    steps.push(async () => {
      // The triggers go first, so that the user's writes add no more rows. The records go last, because they include the mark
      // that keeps nodes from starting on a half-removed namespace.
      await dropObjects(database, dropped)
      // A SQLite store is read-only until it is prepared.
      if (store && this.#target.isFile) await store.prepare([])
      if (store && records.length > 0) await markAsRemoved(store)
      for (const index of indexes) await store?.search?.drop?.(index)
      for (const kind of allKinds) await store?.clear(kind)
      // The rows are found again, because deleting the jobs has written new rows with their counts.
      for (const one of [...feedRows, ...(await finder.find(namespace)).rows])
        await finder.delete(one)
      await this.#deleteSharedRows(finder, namespace)
      for (const one of records) await finder.delete(one)
    })
  }

  /** MySQL stores the ids that deduplicate additions without their namespace, so they are deleted only with the last namespace. */
  async #deleteSharedRows(finder: RowFinder, namespace: string): Promise<void> {
    if (this.#plan.namespaces.some((other) => other !== namespace)) return
    await finder.delete({ table: 'record_addition', condition: 'true', values: [] })
  }
}

async function readTables(database: DatabaseStore): Promise<Tables> {
  const objects = await listObjects(database)
  const hasSearch = objects.some(({ name, isHome }) => isHome && name === 'holdfast_search_shard')
  const shards = hasSearch
    ? await selectTexts(database, 'select id from holdfast_search_shard')
    : []
  const names = new OwnNames(
    database.dialect,
    shards.map(({ id = '' }) => id),
  )
  const own = objects.filter((object) => object.isHome && names.has(object))
  const tables = own.filter(({ kind }) => kind === 'table').map(({ name }) => name)
  return { database, names, objects, own, finder: new RowFinder(database, new Set(tables)) }
}

async function namespacesIn(tables: Tables | undefined): Promise<readonly string[]> {
  if (tables === undefined) return []
  const feeds = await listFeeds(tables)
  return [...(await tables.finder.namespaces()), ...feeds.map((feed) => feed.namespace)]
}

/**
 * Marks all ports as moved away, as `holdfast move` does in its source. No node starts on such a namespace, and a repeated uninstall
 * does not search its half-deleted data for unfinished work. `peer` completes the error that a node gets: "… were moved to PEER".
 */
async function markAsRemoved(store: Store): Promise<void> {
  const peer = 'nowhere by "holdfast uninstall", which must be run again'
  const mark: PortMark = { state: 'left', id: 'uninstall', peer }
  const ports = Object.fromEntries(movablePorts.map((port) => [port, mark]))
  const next = JSON.stringify({ ports })
  const current = await store.readMark()
  if (current !== next) await store.swapMark(current, next)
}

async function describeContents(store: Store): Promise<readonly string[]> {
  const contents: string[] = []
  for (const kind of allKinds) {
    const names = await listNames(store, kind)
    if (names.length > 0)
      contents.push(`${kind === 'logs' ? 'topics' : kind} (${formatList(names)})`)
  }
  return contents
}

function describeObjects(objects: readonly SqlObject[]): readonly string[] {
  return objectKinds.flatMap((kind) => {
    const chosen = objects.filter((object) => object.kind === kind)
    if (kind === 'trigger')
      return chosen.map(({ name, table }) => `the trigger ${name} on ${table}`)
    const names = chosen.map(({ name }) => name).sort()
    // An operator must be able to check every table.
    const list = kind === 'table' ? names.join(', ') : formatList(names)
    return names.length === 0 ? [] : [`${kind}s (${names.length}): ${list}`]
  })
}

/** The engine creates it for the table, and drops it with the table. */
const isCreatedWith = (table: string, { kind, name }: SqlObject): boolean =>
  name.startsWith(`${table}_`) && (kind === 'sequence' || table.endsWith('_fts'))

/** The triggers of the namespace's followed tables and shards, with their functions. */
async function findTriggers(
  { database, own, finder }: Tables,
  feeds: readonly string[],
  shardScopes: readonly string[],
  namespace: string,
): Promise<readonly SqlObject[]> {
  const rows = finder.has('shard')
    ? await selectTexts(database, 'select scope from holdfast_shard')
    : []
  const otherScopes = rows
    .map(({ scope = '' }) => scope)
    .filter((one) => !shardScopes.includes(one))
  // A scope is `NAMESPACE/NAME`, and the tag is a digest of the name alone. If another namespace has shards of the same name,
  // the guards may be theirs, so they stay.
  const tags = shardScopes
    .map((scope) => scope.slice(namespace.length + 1))
    .filter((name) => !otherScopes.some((other) => other.endsWith(`/${name}`)))
    .map(digestOf)
  return own.filter((object) => {
    const name = sourceName(database.dialect, object)
    const [, feed = ''] = feedObject.exec(name) ?? []
    const [, tag = ''] = guardObject.exec(name) ?? []
    return feeds.includes(feed) || tags.includes(tag)
  })
}

/**
 * The triggers that the feeds should have on MySQL, by name. MySQL lists a trigger only to an account that may drop it, so another
 * account would delete the change tables and leave triggers that fail every write to the user's table. Dropping the triggers by name
 * fails for such an account, which stops the uninstall first.
 */
async function hiddenTriggers(
  database: DatabaseStore,
  finder: RowFinder,
  feeds?: readonly string[],
): Promise<readonly SqlObject[]> {
  if (database.dialect !== 'mysql' || !finder.has('change_feed')) return []
  const ids = feeds ?? (await listFeeds({ database })).map(({ id }) => id)
  return ids
    .flatMap((id) =>
      ['insert', 'update', 'delete'].map((event) => `holdfast_change_${id}_${event}`),
    )
    .map((name) => ({ kind: 'trigger', name, reference: name, table: '', body: '', isHome: true }))
}

async function listIndexNames(
  { database, finder }: Tables,
  namespace: string,
): Promise<readonly string[]> {
  if (!finder.has('search_index')) return []
  const scope = scopeOf(namespace, '')
  const rows = await selectTexts(database, 'select name from holdfast_search_index')
  return rows.flatMap(({ name = '' }) => (name.startsWith(scope) ? [name.slice(scope.length)] : []))
}
