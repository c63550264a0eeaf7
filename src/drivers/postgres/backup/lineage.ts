/**
 * Tells apart the servers that share a system identifier. Timelines are not enough, because two restores of one generation
 * get the same number. Each restore therefore leaves a random id in its folder, which the positions of its log repeat.
 */
import type { SourceRelation } from '../../../core/ports/data/backup-engine.ts'
import type { PostgresConnection } from '../client.ts'
import { descendsFrom, parseHistory, readHistory } from './timelines.ts'

export const restoreIdFile = 'holdfast_restore_id'

/** Empty on a server that does not descend from a restore. */
export const restoreIdSql: string = `coalesce(encode(pg_read_binary_file('${restoreIdFile}', 0, 100, true), 'escape'), '')`

interface Lineage {
  readonly system: string
  readonly timeline: string
  readonly flushed: string
  readonly restoreId: string
  readonly slots: string
}

const lineageSql = `select system_identifier::text as system, left(pg_walfile_name(pg_current_wal_lsn()), 8) as timeline,
    (pg_current_wal_flush_lsn() - '0/0')::text as flushed, ${restoreIdSql} as "restoreId",
    array_to_string(array(select slot_name from pg_replication_slots where starts_with(slot_name, 'holdfast_backup_')), ' ') as slots
  from pg_control_system()`

/** @param position `system/timeline/byte/restore id/tail`. Releases before 0.6 wrote no restore id. */
export async function findRelation(
  connection: PostgresConnection,
  slotPrefix: string,
  generation: number,
  position: string,
): Promise<SourceRelation> {
  const [system, timeline = '', byte = '0', restoreId] = position.split('/')
  const [own] = await connection.query<Lineage>(lineageSql, [])
  if (own === undefined || own.system !== system) return 'apart'
  const slots = own.slots.split(' ')
  const isBehind = BigInt(own.flushed) < BigInt(byte)
  // Any prefix counts, so that this works whatever path a process uses for the archive.
  if (own.timeline === timeline && slots.some((slot) => slot.endsWith(`_${generation}`))) {
    return isBehind ? 'behind' : 'feeds'
  }
  // A restored server has no slots, so one of this or an earlier generation shows that this server was archived before.
  const wasArchived = slots.some(
    (slot) => slot.startsWith(slotPrefix) && Number(slot.slice(slotPrefix.length)) <= generation,
  )
  const isOfOtherRestore = restoreId !== undefined && restoreId !== own.restoreId
  if (wasArchived && (own.timeline < timeline || isOfOtherRestore)) return 'deposed'
  const isNewRestore = !wasArchived && own.restoreId !== '' && own.restoreId !== restoreId
  if (isNewRestore) return 'apart'
  if (own.timeline === timeline) return isBehind ? 'behind' : 'apart'
  const ancestors = parseHistory(await readHistory(connection, own.timeline))
  return descendsFrom(ancestors, timeline, BigInt(byte)) ? 'succeeds' : 'forked'
}
