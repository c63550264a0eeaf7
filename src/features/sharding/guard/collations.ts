/**
 * Lifts the limit to lowercase keys once all their columns have a binary collation. No key changes its bucket or table. A process
 * that still has the limit refuses to write other keys, and asks all shards for them.
 */
import { readKeyKinds, type Tables } from '../database/catalog.ts'
import type { KeyKind } from '../map/shard-key.ts'
import { openMap, ownerShards, type ShardSet, type StoredMap, writeMap } from '../map/shard-map.ts'

export async function adoptBinaryCollations(set: ShardSet, stored: StoredMap): Promise<StoredMap> {
  const { map, version } = stored
  if (map.resharding !== undefined) return stored
  let hasChanged = false
  async function currentKinds(tables: Tables, kinds: readonly KeyKind[]) {
    if (!kinds.includes('lowercase')) return kinds
    const found = await Promise.all(
      // The limit is safe, so it stays if a database cannot answer. The refusal of a key asks for a restart.
      ownerShards(set, map).map((shard) =>
        shard.read(readKeyKinds(shard, tables, [])).catch(() => kinds),
      ),
    )
    const current = kinds.map((kind, at) =>
      kind === 'lowercase' && found.every((own) => own[at] === 'text') ? 'text' : kind,
    )
    hasChanged ||= String(current) !== String(kinds)
    return current
  }
  const kinds = await currentKinds(new Map(map.tables), map.kinds)
  const tableShards = []
  for (const entry of map.tableShards ?? []) {
    const { names = [], keys = [] } = set.tableShards.get(entry.table) ?? {}
    const tables = new Map(names.map((name) => [name, keys]))
    tableShards.push({ ...entry, kinds: await currentKinds(tables, entry.kinds) })
  }
  if (!hasChanged) return stored
  // The map that is read next shows whether the write took effect.
  await writeMap(set, { ...map, kinds, tableShards }, version).catch(() => false)
  return openMap(set)
}
