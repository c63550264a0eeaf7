/** What a lease costs does not grow with the number of names: asked of SQLite itself. */
import { afterAll, expect, it } from 'vitest'
import { loadSqlite } from '../../../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { SqlStatement } from '../../../../src/core/runtime/sql.ts'
import * as leases from '../../../../src/drivers/sqlite/leases/lease-statements.ts'
import { script as leaseTables } from '../../../../src/drivers/sqlite/migrations/002-leases.sql'

const database = loadSqlite().open(':memory:')
database.exec(leaseTables)
afterAll(() => database.close())

/** Lists given by the caller, and the one row of the counter. */
const harmless = /VIRTUAL TABLE|CONSTANT ROW|SCAN holdfast_lease_token|SCAN \(subquery-/

function scans({ sql, parameters = [] }: SqlStatement): readonly string[] {
  const { rows } = database.prepare(`EXPLAIN QUERY PLAN ${sql}`).run(parameters)
  const steps = rows.map(({ detail }) => String(detail))
  return steps.filter((step) => step.startsWith('SCAN') && !harmless.test(step))
}

const request = { name: 'a', key: 'a', attemptId: 'b', ttlMs: 100 }
const line = { fair: true, wake() {} }
const questions: Readonly<Record<string, readonly SqlStatement[]>> = {
  'a lock that is taken': [
    leases.acquireLocks([['a', 'b', '', 100]], 1),
    leases.selectGrantedTokens([['a', 'b', '', 100]]),
  ],
  'a lock that is freed': [leases.releaseLeases([['a', 1]], 1), leases.beginTurns([['a']], 1)],
  'locks that are freed together': [leases.releaseAllOrNone([['a', 1]], 1)],
  'a place in line': leases.acquireStatements({ ...request, line }, 1),
  'a turn that is over': [leases.deleteDeadWaiters('a', 1), leases.selectPendingTurn('a')],
  'a renewal': [leases.renewLease('a', 1, 1, 100)],
  'a withdrawal': leases.withdrawStatements('a', 'b'),
  'a look at the holders': [leases.readHolders('a', 1)],
  'an eviction': [leases.evictHolders('a', 1)],
}

for (const [name, statements] of Object.entries(questions)) {
  it(`${name} searches, it does not scan`, () => {
    expect(statements.flatMap(scans)).toEqual([])
  })
}
