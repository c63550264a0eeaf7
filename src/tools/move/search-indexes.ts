/**
 * Copies the search indexes without `source`, with all their generations, in a move of all ports between SQLite and Postgres.
 * Each shard is read in the order of its writes, as a replica does.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import type {
  SearchShard,
  SearchStore,
  ShardDefinition,
  ShardReplication,
  StoredDocument,
} from '../../core/ports/search/search-store.ts'
import { listStoredShards } from '../../drivers/shared/search/stored-indexes.ts'
import { followedId, stateName } from '../../features/search/lifecycle/generations.ts'
import { formatList } from './checks.ts'
import type { Comparison } from './compare.ts'
import type { Move } from './context.ts'
import type { SearchPosition, Store } from './store.ts'
import { countIfEqual } from './tables/history.ts'

/** The shards of all generations and registers of an index, by the name that the user has given it. */
type Indexes = ReadonlyMap<string, readonly ShardDefinition[]>

const pageLength = 250

const open = ({ search }: Store, shard: ShardDefinition): Promise<SearchShard> =>
  (search as SearchStore).open(shard)

const hasDocuments = ({ layout }: ShardDefinition): boolean => layout.includes('; shards ')

async function listIndexes({ database }: Store, namespace: string): Promise<Indexes> {
  const indexes = new Map<string, ShardDefinition[]>()
  for (const shard of database ? await listStoredShards(database, namespace) : []) {
    const name = shard.index.replace(/@(state|\d+\.\d+(@retries|@rejects)?)$/, '')
    indexes.set(name, [...(indexes.get(name) ?? []), shard])
  }
  return indexes
}

/** The indexes that the move takes. */
export async function listMovedIndexes({
  namespace,
  source,
  target,
  options,
}: Move): Promise<Indexes> {
  if (!source.search || !target.search || options.ports !== undefined) return new Map()
  const indexes = new Map(await listIndexes(source, namespace))
  for (const [name, shards] of indexes) {
    const state = shards.find(({ index }) => index === stateName(name))
    const isFollowed = state && (await (await open(source, state)).fetch([followedId])).length > 0
    if (isFollowed) indexes.delete(name)
  }
  return indexes
}

async function* scan(store: Store, definition: ShardDefinition): AsyncIterable<StoredDocument> {
  const shard = await open(store, definition)
  for (let after: string | undefined; ;) {
    const documents = (await shard.scan?.(after, pageLength)) ?? []
    yield* documents
    after = documents.at(-1)?.id
    if (after === undefined) return
  }
}

async function findNewestVersion(
  store: Store,
  shards: readonly ShardDefinition[] = [],
): Promise<number> {
  let newest = 0
  for (const shard of shards.filter(hasDocuments))
    for await (const { version } of scan(store, shard)) newest = Math.max(newest, version)
  return newest
}

export interface SearchPlan {
  /** The target has other documents in these, and `replace` deletes them. */
  readonly replaced: readonly string[]
  /** These have had later writes in the target, which has stayed the engine of `search` since an earlier move. */
  readonly kept: readonly string[]
}

/** @param isReturn an earlier move has left the target. */
export async function planSearch(move: Move, isReturn: boolean): Promise<SearchPlan> {
  const { namespace, source, target, options } = move
  const moved = await listMovedIndexes(move)
  const existing = await listIndexes(target, namespace)
  const replaced: string[] = []
  const kept: string[] = []
  for (const [name, shards] of moved) {
    const newest = await findNewestVersion(target, existing.get(name))
    if (newest === 0) continue
    const isAhead = isReturn && newest > (await findNewestVersion(source, shards))
    if (isAhead) kept.push(name)
    else replaced.push(name)
  }
  if (replaced.length === 0 || options.replace) return { replaced, kept }
  throw new ConfigurationError(
    `${target.title} already has documents in the search indexes (${formatList(replaced)}). ` +
      `To delete them, add --replace; to keep both, add --ports ${move.ports.join(',')}`,
  )
}

export const listCopiedIndexes = async (
  move: Move,
  kept: readonly string[],
): Promise<[string, readonly ShardDefinition[]][]> =>
  [...(await listMovedIndexes(move))].filter(([name]) => !kept.includes(name))

export async function copyIndexes(
  move: Move,
  { kept, position }: { kept: readonly string[]; position: SearchPosition | undefined },
  { confirm, save }: { confirm(): Promise<void>; save(at: SearchPosition): Promise<void> },
): Promise<void> {
  const { namespace, source, target } = move
  const indexes = await listCopiedIndexes(move, kept)
  if (position === undefined) {
    // Even an empty index may have another layout.
    const existing = await listIndexes(target, namespace)
    const old = indexes.flatMap(([name]) => existing.get(name) ?? []).map(({ index }) => index)
    for (const index of new Set(old)) await confirm().then(() => target.search?.drop?.(index))
  }
  for (const [shard, definition] of indexes.flatMap(([, shards]) => shards).entries()) {
    if (position && shard < position.shard) continue
    const reader = (await open(source, definition)).replication as ShardReplication
    const writer = await confirm().then(() => open(target, definition))
    for (let after = shard === position?.shard ? position.after : 0; ;) {
      const changes = await reader.changes(after, pageLength)
      const last = changes.at(-1)
      if (last === undefined) break
      await confirm()
      await Promise.all(changes.map(({ position: _, ...document }) => writer.apply(document)))
      after = last.position
      await save({ shard, after })
      move.progress(`copying the search index "${definition.index}"`)
    }
  }
}

/** Tombstones are not compared, because a write deletes old ones. */
export async function compareIndexes(move: Move, kept: readonly string[]): Promise<Comparison> {
  async function* readAll(store: Store, shard: ShardDefinition): AsyncIterable<string> {
    for await (const { id, version, body } of scan(store, shard))
      if (body !== '') yield JSON.stringify([id, version, body])
  }
  const indexes = await listCopiedIndexes(move, kept)
  let document = 0
  for (const [name, shards] of indexes) {
    move.progress(`comparing the search index "${name}"`)
    for (const shard of shards) {
      const count = await countIfEqual(readAll(move.source, shard), readAll(move.target, shard))
      if (count === undefined)
        return { summaries: [], difference: `the search index "${name}" has other documents` }
      if (hasDocuments(shard)) document += count
    }
  }
  const names = indexes.length
  return { summaries: names > 0 ? [{ kind: 'search', names, counts: { document } }] : [] }
}
