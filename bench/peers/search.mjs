// Full-text search over 20,000 Debian packages (name + short description + tags): the ten best for a
// query of two words, both required. Instance: index(docs), find('w1 w2') => ids, bytes() and close().
// The words of a query come from one document, so each has an answer; `answered` is the share that got one.
// Holdfast runs as a user calls it: its writes are durable, and it also gives the total and the ten documents.
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import v8 from 'node:v8'
import vm from 'node:vm'
import { count, create, insertMultiple, save, search } from '@orama/orama'
import { holdfast as open } from 'holdfast'
import { searchIndex } from 'holdfast/data'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import MiniSearch from 'minisearch'
import pg from 'pg'
import { z } from 'zod'
import { bench, check, now, postgresServer, quantiles, root, version } from './lib.mjs'

const DOCS = 20_000
v8.setFlagsFromString('--expose-gc')
const gc = vm.runInNewContext('gc')

const docs = (() => {
  const text = execFileSync('apt-cache', ['dumpavail'], { encoding: 'utf8', maxBuffer: 1 << 30 })
  const seen = new Map()
  for (const stanza of text.split('\n\n')) {
    const field = (name) => stanza.match(new RegExp(`^${name}: (.*(?:\n .*)*)`, 'm'))?.[1] ?? ''
    const title = field('Package')
    if (title)
      seen.set(title, {
        title,
        body: `${field('Description')} ${field('Tag').replaceAll(/[:,\s]+/g, ' ')}`,
      })
  }
  const all = [...seen.values()]
  return Array.from({ length: DOCS }, (_, id) => ({
    id,
    ...all[Math.floor((id * all.length) / DOCS)],
  }))
})()
const wordsOf = (text) => text.toLowerCase().match(/[a-z0-9]+/g) ?? []
// every 15th document gives two different words of at least four letters
const queries = docs
  .filter((_, i) => i % 15 === 7)
  .map(({ body }) => [...new Set(body.match(/(?<![\w.+-])[a-z]{4,}(?![\w.+-])/g) ?? [])])
  .filter((words) => words.length >= 2)
  .slice(0, 1000)
  .map((words, i) => `${words[i % words.length]} ${words[(i + 1) % words.length]}`)
  .filter((_, i) => i % 5 === 0)
check(queries.length > 180, `enough queries: ${queries.length}`)

// Postings sorted by document, intersected, ranked by tf·idf: no positions, no prefixes, no updates.
const postings = () => {
  const index = new Map()
  return {
    index(batch) {
      for (const { id, title, body } of batch)
        for (const word of wordsOf(`${title} ${body}`)) {
          const list =
            index.get(word) ?? (index.set(word, { ids: [], counts: [] }), index.get(word))
          if (list.ids.at(-1) === id) list.counts[list.counts.length - 1]++
          else (list.ids.push(id), list.counts.push(1))
        }
    },
    find(query) {
      const [a, b] = query.split(' ').map((word) => index.get(word))
      if (!a || !b) return []
      const hits = []
      const [wa, wb] = [a, b].map((list) => Math.log(1 + DOCS / list.ids.length))
      for (let i = 0, j = 0; i < a.ids.length && j < b.ids.length;) {
        if (a.ids[i] === b.ids[j])
          hits.push({ id: a.ids[i], score: a.counts[i++] * wa + b.counts[j++] * wb })
        else if (a.ids[i] < b.ids[j]) i++
        else j++
      }
      return hits
        .sort((x, y) => y.score - x.score)
        .slice(0, 10)
        .map((hit) => hit.id)
    },
    bytes: () => JSON.stringify([...index]).length,
  }
}

const minisearch = () => {
  const mini = new MiniSearch({ fields: ['title', 'body'] })
  const find = (query) =>
    mini
      .search(query, { combineWith: 'AND' })
      .slice(0, 10)
      .map((hit) => hit.id)
  return { index: (batch) => mini.addAll(batch), find, bytes: () => JSON.stringify(mini).length }
}

const orama = () => {
  const db = create({ schema: { title: 'string', body: 'string' } })
  // threshold 0: every term must match; exact: no prefixes, like the others
  const find = async (query) =>
    (await search(db, { term: query, threshold: 0, exact: true, limit: 10 })).hits.map((hit) =>
      Number(hit.id),
    )
  const index = async (batch) => {
    await insertMultiple(
      db,
      batch.map((doc) => ({ ...doc, id: String(doc.id) })),
      1000,
    )
    check(count(db) === DOCS, 'all indexed')
  }
  return { index, find, bytes: () => JSON.stringify(save(db)).length }
}

let files = 0
const fts5 = () => {
  const file = path.join(root, `fts-${files++}.db`)
  const db = new DatabaseSync(file)
  db.exec(`pragma journal_mode = wal; create virtual table doc using fts5 (title, body)`)
  const insert = db.prepare(`insert into doc (rowid, title, body) values (?, ?, ?)`)
  const statement = db.prepare(`select rowid from doc where doc match ? order by rank limit 10`)
  const index = (batch) => {
    db.exec('begin')
    for (const { id, title, body } of batch) insert.run(BigInt(id), title, body)
    db.exec('commit')
  }
  const bytes = () => (db.exec('pragma wal_checkpoint(truncate)'), fs.statSync(file).size)
  return { index, find: (query) => statement.all(query), bytes, close: () => db.close() }
}

const server = await postgresServer()
const tsvector = async () => {
  const client = new pg.Client(server.url)
  await client.connect()
  await client.query(`drop table if exists doc`)
  await client.query(`create table doc (id int primary key, title text, body text,
    words tsvector generated always as (to_tsvector('simple', title || ' ' || body)) stored)`)
  const columns = (batch) => [
    batch.map((d) => d.id),
    batch.map((d) => d.title),
    batch.map((d) => d.body),
  ]
  const index = async (batch) => {
    for (let i = 0; i < batch.length; i += 5000)
      await client.query(
        `insert into doc select * from unnest($1::int[], $2::text[], $3::text[])`,
        columns(batch.slice(i, i + 5000)),
      )
    await client.query(`create index on doc using gin (words)`)
    await client.query(`vacuum analyze doc`)
  }
  const text = `select id from doc, plainto_tsquery('simple', $1) q where words @@ q order by ts_rank(words, q) desc limit 10`
  const find = async (query) =>
    (await client.query({ name: 'find', text, values: [query] })).rows.map((row) => row.id)
  const bytes = async () =>
    Number((await client.query(`select pg_total_relation_size('doc') size`)).rows[0].size)
  return { index, find, bytes, close: () => client.end() }
}

const pool = new pg.Pool({ connectionString: server.url })
const schema = z.object({ title: z.string(), body: z.string() })
const holdfast = (engine, shards) => async () => {
  const file = path.join(root, `holdfast-${files++}.db`)
  const isSqlite = engine === 'SQLite'
  const tables = ['document', 'word', 'shard', 'index'].map((name) => `holdfast_search_${name}`)
  if (!isSqlite) await pool.query(`drop table if exists ${tables}`)
  const node = open({ namespace: 'bench', search: isSqlite ? sqlite(file) : postgres(pool) })
  const packages = searchIndex(node, 'packages', {
    schema,
    fields: { title: 'text', body: 'text' },
    shards,
    match: 'all', // as the peers do
  })
  await node.start()
  const size = 'select sum(pg_total_relation_size(name)) size from unnest($1::regclass[]) name'
  return {
    async index(batch) {
      for (let i = 0; i < batch.length; i += 1000)
        await Promise.all(
          batch.slice(i, i + 1000).map(({ id, ...doc }) => packages.set(String(id), doc)),
        )
      if (!isSqlite) await pool.query(`vacuum analyze ${tables}`) // as for tsvector
    },
    find: async (query) => (await packages.find(query)).hits,
    bytes: async () =>
      isSqlite ? fs.statSync(file).size : Number((await pool.query(size, [tables])).rows[0].size),
    close: () => node.stop(),
  }
}

const built = new Map()
const build = async (_, ms, contestant) => {
  await built.get(contestant)?.close?.()
  built.delete(contestant)
  gc()
  const before = process.memoryUsage()
  const instance = await contestant.build()
  const t = now()
  await instance.index(docs)
  const value = (now() - t) / 1000
  gc()
  const after = process.memoryUsage()
  built.set(contestant, instance)
  const heapMB =
    (after.heapUsed + after.arrayBuffers - before.heapUsed - before.arrayBuffers) / 2 ** 20
  return { value, savedMB: (await instance.bytes()) / 2 ** 20, heapMB }
}
const request = async (_, ms, contestant) => {
  if (!built.has(contestant)) await build(_, ms, contestant)
  return timed(built.get(contestant).find, queries, ms)
}
// Whole passes, so that all answer the same mix. `cpuUs` is of this process with its threads, not of a server.
async function timed(find, queries, ms) {
  const took = []
  let found = 0
  const start = now()
  const before = process.cpuUsage()
  do {
    for (const query of queries) {
      const t = now()
      found += (await find(query)).length > 0 ? 1 : 0
      took.push(now() - t)
    }
  } while (now() - start < ms)
  const { user, system } = process.cpuUsage(before)
  return {
    value: (took.length * 1000) / (now() - start),
    ...quantiles(took),
    cpuUs: (user + system) / took.length,
    answered: found / took.length,
  }
}

const contestant = (name, version, build, floor) => ({
  name,
  version,
  build,
  floor,
  open: async () => ({}),
})
await bench({
  seconds: 0.4,
  subject: 'search',
  rounds: 3,
  contestants: [
    contestant('sorted postings, plain JS', process.version, postings, true),
    contestant('minisearch', version('minisearch'), minisearch),
    contestant('orama', version('@orama/orama'), orama),
    contestant('SQLite FTS5', process.versions.sqlite, fts5),
    contestant('Postgres tsvector + GIN', version('pg'), tsvector),
    contestant('holdfast on SQLite', version('holdfast'), holdfast('SQLite', 1)),
    contestant('holdfast on SQLite in 4 shards', version('holdfast'), holdfast('SQLite', 4)),
    contestant('holdfast on Postgres', version('holdfast'), holdfast('Postgres', 1)),
  ],
  measures: [
    { metric: 'index-20k', unit: 's', better: 'lower', warmMs: 0, run: build },
    { metric: 'find-200', unit: 'queries/s', better: 'higher', run: request },
  ],
})
for (const instance of built.values()) await instance.close?.()
await pool.end()
await server.stop()
