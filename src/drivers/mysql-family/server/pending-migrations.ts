/**
 * Lets an account without DDL privileges run on the procedures of release 0.4 or later, until the owner migrates.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { isHoldfastError } from '../../../errors.ts'
import { reportFindings } from '../../../ports/data/server-findings.ts'
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { DriverContext } from '../../../ports/driver.ts'
import {
  allExistSql,
  findCreatedObjects,
  type SqlSchema,
} from '../../../runtime/migrations/sql-schema.ts'
import { ensureSchema, sqlTarget } from '../../../runtime/migrations/sql-target.ts'
import type { CallFallback, MysqlStatements } from '../client.ts'

/** What a node risks while one of these migrations is pending. */
const risks = new Map([
  ['byte-limits', 'maintenance can exceed the limit on the size of a transaction'],
  ['saved-rates', 'a rate limit whose options change can allow too many calls'],
  ['rate-steps', 'limiters cannot refund, reset or block, and rate limit stores fail'],
  [
    'lease-waiters',
    'locks have no wait queue, so waiters are served late and in no order, even with fair',
  ],
])

/** Each predecessor takes the same arguments without the last. */
const predecessors = new Map([
  ['holdfast_queue_exchange_v2', 'holdfast_queue_exchange_unless_paused'],
  ['holdfast_queue_redrive_v2', 'holdfast_queue_redrive'],
  ['holdfast_queue_discard_v2', 'holdfast_queue_discard'],
  ['holdfast_log_sweep_v2', 'holdfast_log_sweep'],
  ['holdfast_log_sweep_v2_verified', 'holdfast_log_sweep_verified'],
  ['holdfast_record_sweep_v2', 'holdfast_record_sweep'],
  ['holdfast_rate_take_v4', 'holdfast_rate_take_v2'],
  ['holdfast_lease_exchange_v2', 'holdfast_lease_exchange'],
  ['holdfast_lease_sweep_v2', 'holdfast_lease_sweep'],
])

/** These calls look for the migration, or this process would ignore the blocks and the waiters that others then store. */
const checkingProcedures = ['holdfast_rate_take_v4', 'holdfast_lease_exchange_v2']
const checkEveryMs = 1_000

/** @returns a fallback, if migrations stay pending that the stores can do without. */
export async function ensureStoreSchema(
  context: DriverContext,
  database: DatabaseStore,
  schema: SqlSchema,
  { driver, query }: { readonly driver: string; readonly query: MysqlStatements['query'] },
): Promise<CallFallback | undefined> {
  try {
    await ensureSchema(context, database, schema)
    return undefined
  } catch (error) {
    if (!isHoldfastError(error) || error.code !== 'configuration') throw error
    const pending = await sqlTarget(context, database, schema).pending()
    const findings = pending.map((name) => {
      const breaks = risks.get(name)
      if (breaks === undefined) throw error
      const setting = `the migration stores/${name}`
      return {
        setting,
        found: 'pending',
        severity: 'warning',
        breaks,
        change: errorMessage(error),
      } as const
    })
    if (findings.length === 0) throw error
    reportFindings(context.observer, driver, findings)
    const created = schema.migrations.flatMap(({ name, mysql }) =>
      pending.includes(name) ? findCreatedObjects(mysql) : [],
    )
    // The catalog shows a procedure only after it is granted, too.
    const check = `select 1 from dual where ${allExistSql('mysql', created)}`
    const missing = new Set(created.map(({ name }) => name))
    return createFallback(context, error, missing, async () => (await query(check)).length > 0)
  }
}

function createFallback(
  { runtime: { clock } }: DriverContext,
  refusal: Error,
  missing: ReadonlySet<string>,
  checkMigrated: () => Promise<boolean>,
): CallFallback {
  let isMigrated = false
  let checkAtMs = 0
  return async (procedure, values) => {
    if (!missing.has(procedure)) return [procedure, values]
    const needsMigration = procedure === 'holdfast_rate_apply'
    const isDue = checkingProcedures.includes(procedure) && clock.monotonicMs() >= checkAtMs
    if (!isMigrated && (needsMigration || isDue)) {
      checkAtMs = clock.monotonicMs() + checkEveryMs
      if (await checkMigrated()) isMigrated = true
    }
    if (isMigrated) return [procedure, values]
    if (needsMigration) throw refusal
    const predecessor = predecessors.get(procedure)
    return predecessor ? [predecessor, values.slice(0, -1)] : [procedure, values]
  }
}
