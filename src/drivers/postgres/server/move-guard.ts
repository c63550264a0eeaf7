/**
 * What a node and `holdfast move` know of each other on Postgres. See `shared/connection/move-guard.ts`.
 */
import { describeError } from '../../../core/errors/describe-error.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import {
  type MarkReadings,
  requireNotMoved,
  servesMovablePorts,
} from '../../shared/connection/move-guard.ts'
import { scopeOf } from '../../shared/names.ts'
import type { PostgresConnection } from '../client.ts'
import type { BorrowedConnection } from '../connection/lanes.ts'
import { digest, withLiterals } from '../connection/statements.ts'
import type { ServerFacts } from './preflight.ts'
import { readStoredState, type StoredState } from './stored-state.ts'

/** The schema that has the tables, or will have them. */
export const schemaOf = (facts: ServerFacts, schema: string | undefined): string | null =>
  schema ?? facts.found_schema ?? facts.first_schema

/** The key of the shared advisory lock of a namespace's connections, which is a format between releases. */
export const presenceKey = (schema: string | null, namespace: string): bigint =>
  BigInt.asUintN(63, BigInt(`0x${digest(`holdfast node ${schema} ${namespace}`)}`))

/** No such table, no such schema, no privilege. */
const unreadableStates: readonly unknown[] = ['42P01', '3F000', '42501']
const markQuery = `select value from holdfast_record where space = $1 and key = 'move'`
/** A node that only has jobs creates no such table, and a failed read would fill the server's log. */
const tableQuery = `select 1 from pg_class where relname = 'holdfast_record' and pg_table_is_visible(oid)
  and has_schema_privilege(relnamespace, 'USAGE') and has_table_privilege(oid, 'SELECT')`

/** Reads the stored state, and from then on checks the mark when `readings` asks for it. */
export async function readStateAndGuard(
  connection: PostgresConnection,
  context: DriverContext,
  facts: ServerFacts,
  { schema, ownsPool }: { readonly schema: string | undefined; readonly ownsPool: boolean },
  readings: MarkReadings,
): Promise<StoredState> {
  const { namespace } = context
  const key = presenceKey(schemaOf(facts, schema), namespace)
  const isNeeded = servesMovablePorts(context)
  // The sessions of a pooler outlast the node.
  const locks =
    isNeeded && ownsPool && facts.isDirect ? [`pg_try_advisory_lock_shared(${key})`] : []
  const lock = locks.map((call) => `select ${call};`).join('')
  const markText = withLiterals(inSchema(markQuery, schema), [scopeOf(namespace, '')])
  let hasTable = facts.tables?.split(' ').includes('holdfast_record') ?? false
  let state: StoredState | undefined

  async function readMark({ send }: BorrowedConnection): Promise<void> {
    // The statement that reads the state also takes the lock, which saves a short-lived process a round trip.
    if (state === undefined) return
    hasTable ||= (await send({ text: lock + inSchema(tableQuery, schema) })).length > 0
    if (!hasTable) return
    // At a higher level, the snapshot would be older than the lock.
    const text = `set transaction isolation level read committed; ${lock} ${markText}`
    const [row] = (await send({ text }).catch((error: unknown) => {
      if (!unreadableStates.includes(describeError(error).code)) throw error
      hasTable = false
      return []
    })) as readonly { readonly value: string }[]
    await requireNotMoved(context, state.moveMark, row?.value)
  }

  if (isNeeded)
    connection.beforeStatement((used) => readings.renew(used.identity, () => readMark(used)))
  state = await readStoredState(connection, facts, namespace, locks)
  return state
}
