/**
 * Shards work without the guard, but a large busy key may then never fit into the pause of its move. No trigger can be installed
 * during a resharding, so the user must learn this before it.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { findHoldings } from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { findUnloggedTable } from '../row-log/moving-rows.ts'
import { findingId, type SchemaFinding } from './finding.ts'

const remedies = {
  postgres: 'start once as the owner of the tables',
  mysql:
    'grant TRIGGER, set log_bin_trust_function_creators if binary logging is on, and start with guard: true',
}

/** A database gets the guard at its first start, so it has no finding until then. */
async function hasBuckets(shard: Shard): Promise<boolean> {
  const holdings = await findHoldings(shard).catch((error: unknown) => {
    if (!(error instanceof ConfigurationError)) throw error
  })
  return (holdings?.buckets.size ?? 0) > 0
}

export async function guardFindings(
  set: ShardSet,
  shards: readonly Shard[],
  signal?: AbortSignal,
): Promise<SchemaFinding[]> {
  const kind = 'missing-guard'
  const id = findingId(kind)
  if (set.guard === false || set.accept?.includes(id)) return []
  for (const shard of shards) {
    const { name: dialect } = shard.dialect
    if (dialect === 'sqlite' || !(await hasBuckets(shard))) continue
    const physical = await shard.read(findUnloggedTable(set, shard), signal)
    if (physical === undefined) continue
    const split = [...set.tableShards.values()].find(({ names }) => names.includes(physical))
    const table = split?.table ?? physical
    const problem = `${table} lacks the current triggers of the guard in "${shard.name}", so the pause of a move compares all rows of each written key, and a broadcast can need a copy of whole tables`
    return [{ id, kind, severity: 'warning', table, problem, remedy: remedies[dialect] }]
  }
  return []
}
