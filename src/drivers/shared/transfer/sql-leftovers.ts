/**
 * Counts the rows of a namespace that a move leaves in a SQL store: those of the ports `database`, `cache` and `rates`,
 * and the history of jobs.
 */
import {
  historyLeftover,
  type Leftover,
  leftoversCountedMax,
  markerLeftovers,
  ratesLeftover,
  stepRecordsLeftover,
  tableLeftovers,
} from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../names.ts'
import { prefixRange, type SqlStore } from './sql-store.ts'

const keep = 'keep this store as the engine of the port `database`'
const repeats = `they stop a repeated effect only while you ${keep}`
const needed = `${keep}, or copy the table`
const empty = `${keep}: on any other, they start empty`

/** These rows commit with the user's own, so they belong where those are. Their names begin with the namespace and a slash. */
const transactionalTables: readonly (readonly [
  table: string,
  column: string,
  what: string,
  more: string,
])[] = [
  [
    'outbox',
    'outbox',
    'unsent outbox messages and their dead letters',
    `they are sent only if you ${keep}`,
  ],
  [
    'half_message',
    'sender',
    'outcomes of transactional messages',
    `pending messages are confirmed only if you ${keep}`,
  ],
  ['inbox', 'inbox', markerLeftovers.inbox, repeats],
  ['workflow_step', 'scope', stepRecordsLeftover, repeats],
  ['answer', 'id', markerLeftovers.answer, repeats],
  ['effects', 'scope', markerLeftovers.effects, repeats],
  ['event', 'aggregate', tableLeftovers.event, empty],
  ['event_publisher', 'aggregate', tableLeftovers.publisher, empty],
  ['projection', 'projection', tableLeftovers.projection, empty],
  ['audit', 'name', tableLeftovers.audit, empty],
  ['sequence', 'name', markerLeftovers.sequence, `they start at 1 again unless you ${keep}`],
]

export async function sqlLeftovers(store: SqlStore): Promise<readonly Leftover[]> {
  const { dialect, namespace } = store
  const leftovers: Leftover[] = []
  async function count(
    table: string,
    column: string,
    range: readonly [string, string],
    about: Omit<Leftover, 'count'>,
  ): Promise<void> {
    const name = dialect === 'postgres' ? `${column} collate "C"` : column
    const [row] = await store.queryIfExists(
      `holdfast_${table}`,
      `select count(*) as count from (
        select 1 as one from holdfast_${table} where ${name} >= ? and ${name} < ? limit ${leftoversCountedMax}) as found`,
      range,
    )
    if (Number(row?.count) > 0) leftovers.push({ ...about, count: Number(row?.count) })
  }
  for (const [table, column, what, consequence] of transactionalTables) {
    await count(table, column, prefixRange(`${namespace}/`), { what, consequence })
  }
  const scope = prefixRange(scopeOf(namespace, ''))
  const exactRange = [namespace, `${namespace}\u0001`] as const
  await count('fence', 'space', exactRange, { what: 'fences', consequence: needed })
  await count('job_history', 'namespace', exactRange, historyLeftover)
  await count('cache', 'space', scope, { what: 'cache entries' })
  if (dialect === 'sqlite') await count('rate', 'namespace', exactRange, ratesLeftover)
  else await count('rate', dialect === 'mysql' ? 'name' : 'key', scope, ratesLeftover)
  return leftovers
}
