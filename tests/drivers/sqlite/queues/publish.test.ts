/** Query plans of publishing: what a message costs does not grow with the number of those that wait. */
import { expect, it } from 'vitest'
import { loadSqlite } from '../../../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { migrations } from '../../../../src/drivers/sqlite/migrations.ts'
import { publishStatements } from '../../../../src/drivers/sqlite/queues/publish.ts'

it('no statement scans the messages, or builds an index of them', () => {
  const database = loadSqlite().open(':memory:')
  database.exec(migrations.join(''))
  const messages = [
    { id: 'a', body: '', key: 'k' },
    { id: 'b', body: '', once: 'remembered', delayMs: 1 },
    { id: 'c', body: '', once: 'while-waiting' },
  ] as const
  const steps = publishStatements(1, messages, 0)
    .flatMap(
      ({ sql, parameters = [] }) =>
        database.prepare(`EXPLAIN QUERY PLAN ${sql}`).run(parameters).rows,
    )
    .map(({ detail }) => String(detail))
  database.close()
  // The counter has one row.
  expect(steps.filter((step) => /AUTOMATIC|^SCAN (?!c$|holdfast_counter$)/.test(step))).toEqual([])
})
