/** What a job costs does not grow with the number of jobs: SQLite's plan for each statement reads no whole table or name. */
import { afterAll, expect, it } from 'vitest'
import { loadSqlite } from '../../../runtime/nodejs/sqlite/sqlite-library.ts'
import { counterTable } from '../counter.ts'
import { adding } from './add.ts'
import { sqliteJobSchema } from './tables.ts'
import { maintaining, surveying, taking } from './take.ts'
import { writing } from './write.ts'

const database = loadSqlite().open(':memory:')
database.exec([counterTable, ...sqliteJobSchema.baseline.sqlite].join(';'))
afterAll(() => database.close())

const unbounded = /^SCAN (holdfast_job|job)|^SEARCH (holdfast_job|job) .*\(scope=\?\)/

function unboundedSteps({ sql, parameters = [] }) {
  const { rows } = database.prepare(`EXPLAIN QUERY PLAN ${sql}`).run(parameters)
  return rows.map(({ detail }) => detail).filter((step) => unbounded.test(step))
}

const lease = { lease: 'l', ttlMs: 100, pins: false }
const added = { id: 'a', input: '', meta: '', group: '', priority: 0, delayMs: 1, hasParent: false }
const entry = { value: '', key: 'k' }
const moves = ['renew', 'release', 'wake', 'promote', 'end', 'reported', 'retry', 'delete']

it.each([
  ['adding', adding('s', [{ ...added, entry }], 'm')],
  ['debouncing', adding('s', [{ ...added, debounce: { key: 'k', delayMaxMs: 1 } }], 'm')],
  ['maintaining', maintaining('s')],
  ['a round-robin take', taking('s', { ...lease, limit: 10, after: '' })],
  ['a take of shares', taking('s', { ...lease, gate: 0, rateMs: 1, shares: [] })],
  ['a survey', surveying('s', { after: '', groupsMax: 10, waitingMax: 10 })],
  ['a step', writing('s', { id: 'a', clears: true, entries: [entry] }, 'm')],
  ...moves.map((to) => [`the move ${to}`, writing('s', { id: 'a', move: { to } }, 'm')]),
])('%s reads only the jobs that it needs', (_, { statements }) => {
  expect(statements.flatMap(unboundedSteps)).toEqual([])
})
