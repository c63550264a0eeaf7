// What does a search index cost beside bare FTS5 and tsvector? Prints the processor time of this process and of its Postgres
// backend, as a ratio. Linux only.
//
//   node bench/search/cost.mjs [DOCUMENTS] [sqlite] [postgres]
//
// A product has 40 words of a Zipf distribution over 30,000, a category and a price. Both sides store the document, stem
// English, and return the ten best with the exact total. A relaxed search has three words that no document has together.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import { searchIndex } from 'holdfast/data'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { postgresServer } from 'holdfast/testing/engines'
import pg from 'pg'

const args = process.argv.slice(2)
const documentCount = Number(args.find((arg) => /^\d+$/.test(arg)) ?? 100_000)
const chosen = args.filter((arg) => !/^\d+$/.test(arg))
const batchLength = 1_000

const vocabulary = Array.from({ length: 30_000 }, (_, rank) =>
  `x${rank.toString(26)}k`.replace(/\d/g, (digit) => 'qrstuvwxyz'[digit]),
)
function* batches() {
  let state = 7
  function random() {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0
    return state / 2 ** 32
  }
  const text = (length) =>
    Array.from({ length }, () => vocabulary[Math.floor(vocabulary.length ** random())]).join(' ')
  for (let first = 0; first < documentCount; first += batchLength) {
    yield Array.from({ length: batchLength }, (_, at) => ({
      id: first + at,
      name: text(6),
      about: text(34),
      category: `c${at % 30}`,
      price: Math.floor(random() * 10_000),
    }))
  }
}

const searches = {
  'two words': (at) => ({ words: [vocabulary[20 + at], vocabulary[300 + at]] }),
  'a narrow price range': (at) => ({ words: [], min: at * 20, max: at * 20 + 20 }),
  'a relaxed search': (at) => ({
    words: [100, 2_000, 9_000].map((rank) => vocabulary[rank + at]),
    isAny: true,
  }),
}

function ours(driver) {
  const node = holdfast({ namespace: 'bench', otherwise: driver })
  const fields = { name: 'text', about: 'text', category: 'keyword', price: 'number' }
  const index = searchIndex(node, 'products', { fields, language: 'english' })
  return {
    add: (batch) => Promise.all(batch.map((product) => index.set(String(product.id), product))),
    find: ({ words, isAny, min, max }) =>
      index.find(words.join(' '), {
        match: isAny ? 'best' : 'all',
        where: max ? { price: { min, max } } : {},
      }),
    close: () => node.stop(),
  }
}

function fts5(path) {
  const db = new DatabaseSync(path)
  db.exec(`PRAGMA journal_mode = WAL;
    CREATE TABLE product (id INTEGER PRIMARY KEY, name TEXT, about TEXT, category TEXT, price REAL);
    CREATE INDEX product_price ON product (price);
    CREATE VIRTUAL TABLE words USING fts5 (name, about, content = product, content_rowid = id, tokenize = porter)`)
  const [addRow, addWords, byPrice, countPrice, byWords, countWords] = [
    'INSERT INTO product VALUES (?, ?, ?, ?, ?)',
    'INSERT INTO words (rowid, name, about) VALUES (?, ?, ?)',
    'SELECT * FROM product WHERE price BETWEEN ? AND ? ORDER BY +id LIMIT 10',
    'SELECT count(*) FROM product WHERE price BETWEEN ? AND ?',
    'SELECT * FROM words(?) ORDER BY rank LIMIT 10',
    'SELECT count(*) FROM words(?)',
  ].map((sql) => db.prepare(sql))
  return {
    add(batch) {
      db.exec('BEGIN')
      for (const { id, name, about, category, price } of batch) {
        addRow.run(id, name, about, category, price)
        addWords.run(id, name, about)
      }
      db.exec('COMMIT')
    },
    find({ words, isAny, min, max }) {
      if (max) return [byPrice.all(min, max), countPrice.get(min, max)]
      const match = words.join(isAny ? ' OR ' : ' ')
      return [byWords.all(match), countWords.get(match)]
    },
    close: () => db.close(),
  }
}

async function tsvector(pool) {
  await pool.query(`CREATE TABLE product (id int PRIMARY KEY, name text, about text, category text, price float8,
      words tsvector GENERATED ALWAYS AS (to_tsvector('english', name || ' ' || about)) STORED);
    CREATE INDEX ON product USING gin (words); CREATE INDEX ON product (price)`)
  // Ordered by a plain `id`, a price range is read through the primary key.
  const page = (condition, order) =>
    `SELECT id, name, about, count(*) OVER () FROM product WHERE ${condition} ORDER BY ${order} LIMIT 10`
  const query = "to_tsquery('english', $1)"
  return {
    add: (batch) =>
      pool.query(
        'INSERT INTO product SELECT id, name, about, category, price FROM json_populate_recordset(null::product, $1)',
        [JSON.stringify(batch)],
      ),
    find: ({ words, isAny, min, max }) =>
      max
        ? pool.query(page('price BETWEEN $1 AND $2', 'id + 0'), [min, max])
        : pool.query(page(`words @@ ${query}`, `ts_rank(words, ${query}) DESC`), [
            words.join(isAny ? ' | ' : ' & '),
          ]),
  }
}

/** Returns the milliseconds of the whole import, and of one search of each kind. */
async function measure(subject, { pid, settle } = {}) {
  function cpuMs() {
    const { user, system } = process.cpuUsage()
    const serverNs = pid ? Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[0]) : 0
    return (user + system) / 1_000 + serverNs / 1e6
  }
  async function timed(work) {
    const from = cpuMs()
    await work()
    return cpuMs() - from
  }
  await subject.find(searches['two words'](0))
  const costs = { indexing: 0 }
  for (const batch of batches()) costs.indexing += await timed(() => subject.add(batch))
  costs.indexing += await timed(() => settle?.())
  for (const [name, searchAt] of Object.entries(searches)) {
    const run = async (first, count) => {
      for (let at = first; at < first + count; at += 1) await subject.find(searchAt(at))
    }
    await run(0, 100)
    costs[name] = (await timed(() => run(100, 200))) / 200
  }
  await subject.close?.()
  return costs
}

async function onSqlite() {
  const folder = mkdtempSync(join(tmpdir(), 'search-cost-'))
  const own = await measure(ours(sqlite(join(folder, 'holdfast.db'))))
  const bare = await measure(fts5(join(folder, 'bare.db')))
  rmSync(folder, { recursive: true })
  return [own, bare]
}

async function onPostgres() {
  const costs = []
  for (const open of [(pool) => ours(postgres(pool)), tsvector]) {
    const server = await postgresServer({ settings: { max_parallel_workers_per_gather: '0' } })
    const pool = new pg.Pool({ connectionString: server.url, max: 1, idleTimeoutMillis: 0 })
    const [{ pid }] = (await pool.query('SELECT pg_backend_pid() AS pid')).rows
    costs.push(await measure(await open(pool), { pid, settle: () => pool.query('VACUUM ANALYZE') }))
    await pool.end()
    await server.stop()
  }
  return costs
}

console.log(`${documentCount} documents\n\n| engine | work | Holdfast, ms | bare, ms | ratio |`)
console.log('| --- | --- | --: | --: | --: |')
for (const [engine, run] of Object.entries({ sqlite: onSqlite, postgres: onPostgres })) {
  if (chosen.length > 0 && !chosen.includes(engine)) continue
  const [own, bare] = await run()
  for (const work of Object.keys(own)) {
    const figures = [own[work], bare[work], own[work] / bare[work]].map((it) => it.toFixed(2))
    console.log(`| ${engine} | ${work} | ${figures.join(' | ')} |`)
  }
}
console.log(`\npeak memory: ${Math.round(process.resourceUsage().maxRSS / 1_024)} MB`)
