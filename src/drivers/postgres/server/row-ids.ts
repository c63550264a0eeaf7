/**
 * A process remembers the ids of its queues and topics. After the tables were emptied or restored, or a failover lost the
 * last commits, such an id may belong to another name. So each statement checks it, at the cost of one index lookup.
 */
import { sqlStateOf } from './errors.ts'

const marker = 'the remembered id is stale'

/**
 * Makes a statement fail unless `$1::int` is the id of the name in an extra, last parameter. It fails in a cast, because plain
 * SQL cannot raise an error, and a function would need a migration.
 */
export function withIdCheck(table: 'holdfast_queue' | 'holdfast_log', text: string): string {
  const last = Math.max(...[...text.matchAll(/\$(\d+)/g)].map(([, number]) => Number(number)))
  const checked = `(select coalesce(max(known.id)::text, '${marker}')::int from ${table} known
    where known.name = $${last + 1}::text and known.id = $1::int)`
  return text.replaceAll('$1::int', () => checked)
}

/** Whether the id check failed, in which case the statement had no effect. Only the client's own error quotes the marker. */
export const isStaleId = (error: unknown): boolean =>
  sqlStateOf(error) === '22P02' && String(Object((error as Error).cause).message).includes(marker)
