/** A bulk write leaves a shard as the trigger would have. */
import * as fc from 'fast-check'
import { expect, it, onTestFinished } from 'vitest'
import type { IndexedDocument } from '../../../../src/core/ports/search/search-store.ts'
import { loadSqlite } from '../../../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { statements as catalogTables } from '../../../../src/drivers/sqlite/search/migrations/001-baseline.sql'
import { bulkTable, shardTable, shardTables } from '../../../../src/drivers/sqlite/search/tables.ts'
import { createShardWriter } from '../../../../src/drivers/sqlite/search/write.ts'

const table = shardTable('a')

function shard() {
  const database = loadSqlite().open(':memory:')
  onTestFinished(() => database.close())
  for (const sql of [...catalogTables, ...shardTables('a')]) database.exec(sql)
  database.exec(`INSERT INTO holdfast_search_shard (id, name, shard, copy) VALUES ('a', 'index', 0, 0);
    CREATE VIRTUAL TABLE postings USING fts5vocab (${table}_fts, instance)`)
  const rows = (sql: string, parameters = []) => database.prepare(sql).run(parameters).rows
  const statementsOf = createShardWriter('a')
  return {
    rows,
    write: (documents: readonly IndexedDocument[]) =>
      statementsOf(documents).map(({ sql, parameters }) => rows(sql, parameters))[0],
    content: () =>
      [
        `SELECT id, version, fields, body, length, repeats, words, terms FROM ${table} ORDER BY position`,
        `SELECT d.id AS own, r.id, r.version, r.length, r.repeats FROM ${table}_rank r LEFT JOIN ${table} d USING (position)`,
        `SELECT term, id FROM postings LEFT JOIN ${table} ON position = doc ORDER BY 1, 2`,
        `SELECT * FROM ${table}_word`,
        'SELECT documents, length FROM holdfast_search_shard',
        `SELECT * FROM ${bulkTable}`,
      ].map((sql) => rows(sql)),
  }
}

const ids = ['__proto__', '"\\', '肥皂', '01', ...Array.from({ length: 40 }, (_, at) => String(at))]
const documents = fc
  .record({
    id: fc.constantFrom(...ids),
    version: fc.integer({ min: 1, max: 4 }),
    body: fc.constantFrom('', '{"a":"\\n"}', '{"b":"é"}'),
    words: fc.array(fc.constantFrom('soap', 'kelp', '7', '007', 'й', 'constructor')),
    values: fc.constantFrom({}, { tag: ['a b', 'soap'], price: [1.5] }),
  })
  .map((one) => (one.body === '' ? { ...one, words: [], values: {} } : one))
const batches = fc.array(
  fc.uniqueArray(documents, { selector: ({ id }) => id, minLength: 8, maxLength: 40, size: 'max' }),
  { minLength: 1, maxLength: 4 },
)

it('bulk writes and single writes give the same tables and answers', async () => {
  const property = fc.property(batches, (all) => {
    const [bulk, single] = [shard(), shard()]
    for (const batch of all) {
      expect(bulk.write(batch)).toEqual(batch.flatMap((one) => single.write([one])))
      expect(bulk.content()).toEqual(single.content())
    }
  })
  await fc.assert(property, { numRuns: Number(process.env.HOLDFAST_SEEDS ?? 10) })
})

it('a bulk write scans no table of the shard', () => {
  const { rows } = shard()
  const batch = ids.map((id) => ({ id, version: 1, body: '{}', words: ['soap'], values: {} }))
  const steps = createShardWriter('a')(batch)
    .flatMap(({ sql, parameters }) => rows(`EXPLAIN QUERY PLAN ${sql}`, parameters))
    .map(({ detail }) => String(detail))
  expect(steps).toContainEqual(expect.stringContaining('rowid>?'))
  expect(steps.filter((step) => /^SCAN (d|holdfast_search_a)/.test(step))).toEqual([])
})
