/** What a job costs does not grow with the number of jobs: SQLite's plan for each statement reads no whole table or name. */
import { afterAll, expect, it } from 'vitest'
import { schemaStatements } from '../../../../src/core/runtime/migrations/sql-statements.ts'
import { loadSqlite } from '../../../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { planAdd } from '../../../../src/drivers/sqlite/jobs/add.ts'
import {
  expiredCounts,
  leasesSql,
  newestExcessSql,
  planTrim,
} from '../../../../src/drivers/sqlite/jobs/admin.ts'
import { advanceSql, nextStepSql, statusesSql } from '../../../../src/drivers/sqlite/jobs/counts.ts'
import { sqliteJobSchema } from '../../../../src/drivers/sqlite/jobs/schema.ts'
import { entryAfterSql, taggedListSql } from '../../../../src/drivers/sqlite/jobs/tags.ts'
import {
  planGroupCounts,
  planMaintenance,
  planTake,
} from '../../../../src/drivers/sqlite/jobs/take.ts'
import { planWrite } from '../../../../src/drivers/sqlite/jobs/write.ts'
import { script as counterTable } from '../../../../src/drivers/sqlite/migrations/002-counter.sql'
import { jobsSql, partsAfterSql, partsSql } from '../../../../src/drivers/sqlite/transfer/jobs.ts'

const database = loadSqlite().open(':memory:')
database.exec([counterTable, ...schemaStatements(sqliteJobSchema, 'sqlite')].join(';'))
afterAll(() => database.close())

const unbounded =
  /^SCAN (holdfast_job|job|own|part)|^SEARCH (holdfast_job(_tag|_output|_unique)?|job|own|one|part) .*\(scope=\?\)/

function unboundedSteps({ sql, parameters = [] }) {
  const { rows } = database.prepare(`EXPLAIN QUERY PLAN ${sql}`).run(parameters)
  return rows.map(({ detail }) => detail).filter((step) => unbounded.test(step))
}

const reading = (sql, count) => ({ statements: [{ sql, parameters: Array(count).fill(1) }] })
const lease = { lease: 'l', ttlMs: 100, pins: false }
const added = { id: 'a', input: '', meta: '', group: '', priority: 0, delayMs: 1, hasParent: false }
const entry = { value: '', key: 'k' }
const tags = { k: 'v' }
const moves = [
  'renew',
  'release',
  'wake',
  'promote',
  'reschedule',
  'end',
  'reported',
  'retry',
  'delete',
]

it.each([
  ['adding', planAdd('s', [{ ...added, entry }], 'm')],
  ['debouncing', planAdd('s', [{ ...added, debounce: { key: 'k', delayMaxMs: 1 } }], 'm')],
  ['tagging', planAdd('s', [{ ...added, tags }], 'm')],
  ['joining', planAdd('s', [{ ...added, unique: { key: 'k', until: 'ended' } }], 'm')],
  ['trimming', planTrim('s', 'failed', { changed: 1, id: 'a' })],
  ['finding what to trim', reading(newestExcessSql, 6)],
  ['reading leases', reading(leasesSql, 5)],
  ['counting expired jobs', reading(expiredCounts, 4)],
  ['a page of a move', reading(jobsSql, 7)],
  ...['entry', 'output'].flatMap((type) => [
    [`moving each ${type} of some jobs`, reading(partsSql(type), 2)],
    [`moving each ${type} of one job`, reading(partsAfterSql(type), 3)],
  ]),
  ['output and tags', planWrite('s', { id: 'a', output: [''], tags }, 'm')],
  ['clearing a part', planWrite('s', { id: 'a', seen: 1, clears: true, keepsLater: true }, 'm')],
  ['maintaining', planMaintenance('s')],
  ['a round-robin take', planTake('s', { ...lease, limit: 10, after: '' })],
  ['a take of shares', planTake('s', { ...lease, gate: 0, rateMs: 1, shares: [] })],
  ['a survey', planGroupCounts('s', { after: '', groupsMax: 10, waitingMax: 10 })],
  ['a step', planWrite('s', { id: 'a', clears: true, entries: [entry] }, 'm')],
  ...moves.map((to) => [`the move ${to}`, planWrite('s', { id: 'a', move: { to } }, 'm')]),
])('%s reads only the jobs that it needs', (_, { statements }) => {
  expect(statements.flatMap(unboundedSteps)).toEqual([])
})

it.each([false, true])(
  'a page by tags reads a range of their index in order (newest first: %s)',
  (isNewestFirst) => {
    for (const [sqlOf, count] of [
      [entryAfterSql, 11],
      [taggedListSql, 14],
    ] as const) {
      const plan = database.prepare(`EXPLAIN QUERY PLAN ${sqlOf({ isNewestFirst })}`)
      const steps = plan.run(Array(count).fill(1)).rows.map(({ detail }) => detail)
      expect(steps[0]).toMatch(
        /holdfast_job_tag_listed .*job_status=\? AND \(?job_changed.*>.* AND \(?job_changed.*</,
      )
      expect(steps.filter((step) => unbounded.test(step) || step.includes('ORDER BY'))).toEqual([])
    }
  },
)

it.each([
  ['counting by status', statusesSql, 4],
  ['finding the next watermark', nextStepSql, 5],
  ['moving a watermark', advanceSql, 3],
])('%s reads only the index after the watermark', (_, sql, count) => {
  const { rows } = database.prepare(`EXPLAIN QUERY PLAN ${sql}`).run(Array(count).fill(1))
  const steps = rows.map(({ detail }) => detail).filter((step) => step.includes('job_listed'))
  expect(steps).toEqual([expect.stringMatching(/COVERING INDEX .*status=\? AND changed>\?/)])
})
