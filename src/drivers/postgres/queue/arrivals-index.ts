/**
 * The index of ready messages by time, which scan positions need. Queues work without it.
 */
import type { ServerFinding } from '../../../core/ports/data/server-findings.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import type { PostgresStatements } from '../client.ts'

/** The second part is always true. Only a query that repeats it can use this index, so no other plan changes. */
const isArrival = "state = 'r' and since > '-infinity'"

const index = 'holdfast_queue_arrived'
/** Must agree with `009-queue-arrivals.sql`. */
const definition = `${index} on holdfast_queue_message (queue, since) where ${isArrival}`

/** An expression: null if the index is missing, and false if its build has not finished. */
export const hasArrivalsIndex: string = `(select indisvalid from pg_index where indexrelid = to_regclass('${index}'))`

/** Warns if the index is not usable. Its migration leaves a large table to the operator. */
export async function arrivalsFindings(
  connection: PostgresStatements,
  schema: string | undefined,
): Promise<ServerFinding[]> {
  type Row = { readonly is_valid: boolean | null }
  const [row] = await connection.query<Row>(`select ${hasArrivalsIndex} as is_valid`)
  if (row?.is_valid) return []
  const [found, statement] =
    row?.is_valid === false
      ? ['invalid, or still being built', `reindex index concurrently ${index}`]
      : ['missing', `create index concurrently ${definition}`]
  const breaks = 'queues slow down while another transaction stays open'
  const change = `run \`${inSchema(statement, schema)}\` as the owner`
  return [{ setting: `the index ${index}`, found, severity: 'warning', breaks, change }]
}
