/** Warns of the findings of `check()` that a migration has added. It refuses none, because the next migration may remove them. */
import { checkSchemaIn, reportFindings } from '../../check/check.ts'
import type { SchemaFinding } from '../../check/finding.ts'
import { findMap, type ShardSet } from '../../map/shard-map.ts'
import { sortedShards, withSpareConnections } from '../connections.ts'

/** The ids of the findings at the last check, and whether DDL has run since. */
const known = new WeakMap<ShardSet, { readonly ids: ReadonlySet<string>; isStale: boolean }>()

/** The default database has all objects. Returns `undefined` before the first start, which reports all findings. */
async function readFindings(set: ShardSet): Promise<SchemaFinding[] | undefined> {
  const shards = sortedShards(withSpareConnections(set))
  const shard = shards.find(({ name }) => name === set.defaultDatabase) ?? shards[0]
  if (shard === undefined || !(await findMap(set))) return undefined
  return shard.read(checkSchemaIn(set, shard))
}

/** Call it before DDL. A failure is reported by the check that follows. */
export async function rememberFindings(set: ShardSet): Promise<void> {
  const last = known.get(set)
  if (last) last.isStale = true
  else {
    const findings = await readFindings(set).catch(() => [])
    if (findings) known.set(set, { ids: new Set(findings.map(({ id }) => id)), isStale: true })
  }
}

/** Call it after the commit. It never fails. */
export async function reportNewFindings(set: ShardSet): Promise<void> {
  const last = known.get(set)
  if (!last?.isStale) return
  try {
    const findings = (await readFindings(set)) ?? []
    known.set(set, { ids: new Set(findings.map(({ id }) => id)), isStale: false })
    reportFindings(
      set,
      findings.filter(({ id }) => !last.ids.has(id)),
    )
  } catch (error) {
    set.node.observer.event('shardDdlUnchecked', { name: set.name, error })
  }
}
