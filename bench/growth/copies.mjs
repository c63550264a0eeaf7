/**
 * Fills large stores by copying what Holdfast has written. The function of each engine notes what is in the store, and returns
 * `copy(first, last)`, which adds the copies with those numbers. A copy has `~NUMBER` after its key.
 */

const numbers = (first, last) => Array.from({ length: last - first + 1 }, (_, at) => first + at)

/** @param changed the columns that differ in a copy, as SQL in which `n` is its number. */
async function postgresRows({ query }, table, changed) {
  await query(`create temporary table seed as select * from ${table}`)
  const columns = Object.keys((await query('select * from seed limit 1'))[0])
  const values = columns.map((column) => changed[column] ?? column)
  return (first, last) =>
    query(`insert into ${table} (${columns})
      select ${values} from generate_series(${first}, ${last}) as n, seed`)
}

function sqliteRows({ withFile }, table, rowId, key, copyMore) {
  const columns = withFile((database) => {
    database.exec(`create table bench_seed as select * from ${table}`)
    return Object.keys(database.prepare('select * from bench_seed').get())
  })
  return (first, last) =>
    withFile((database) => {
      database.exec('pragma cache_size = -200000; begin immediate')
      for (const n of numbers(first, last)) {
        const { top } = database.prepare(`select max(${rowId}) as top from ${table}`).get()
        const changed = { [rowId]: `${rowId} + ${top}`, [key]: `${key} || '~${n}'` }
        const values = columns.map((column) => changed[column] ?? column)
        database.exec(`insert into ${table} (${columns}) select ${values} from bench_seed`)
        if (copyMore) database.exec(copyMore(top))
      }
      database.exec('commit')
    })
}

/** The records of a space are two hashes and three sorted sets. */
async function redisRecords({ client }) {
  const seeds = []
  for (const key of await client.keys('{holdfast:records*')) {
    const type = await client.type(key)
    if (type === 'hash') {
      const fields = Object.entries(await client.hgetall(key)).filter(([field]) => field !== '')
      seeds.push((n) =>
        client.hset(
          key,
          fields.flatMap(([field, value]) => [`${field}~${n}`, value]),
        ),
      )
    } else if (type === 'zset') {
      const flat = await client.zrange(key, 0, -1, 'WITHSCORES')
      seeds.push((n) =>
        client.zadd(
          key,
          flat.map((_, at) => (at % 2 ? `${flat[at - 1]}~${n}` : flat[at + 1])),
        ),
      )
    }
  }
  return async (first, last) => {
    for (const n of numbers(first, last)) await Promise.all(seeds.map((copy) => copy(n)))
  }
}

const suffixed = (column) => `${column} || '~' || n`

export const records = {
  SQLite: (engine) =>
    sqliteRows(
      engine,
      'holdfast_document',
      'id',
      'key',
      (top) => `
      insert into holdfast_document_value
      select id + ${top}, long.value from bench_seed join holdfast_document_value long using (id)`,
    ),
  Postgres: (engine) => postgresRows(engine, 'holdfast_record', { key: suffixed('key') }),
  Redis: redisRecords,
}

/** Of an index with one shard. */
export const documents = {
  SQLite(engine) {
    const { id } = engine.withFile((database) =>
      database.prepare('select id from holdfast_search_shard').get(),
    )
    return sqliteRows(engine, `holdfast_search_${id}`, 'position', 'id')
  },
  async Postgres(engine) {
    const { query } = engine
    await query('create temporary table seed_word as select * from holdfast_search_word')
    const copy = await postgresRows(engine, 'holdfast_search_document', {
      id: suffixed('id'),
      key: suffixed('key'),
      position: 'position + (select position from holdfast_search_shard)',
    })
    return async (first, last) => {
      // Building the index once is several times as fast as adding to it.
      const [{ definition }] = await query(
        `select pg_get_indexdef('holdfast_search_terms'::regclass) as definition`,
      )
      await query('drop index holdfast_search_terms')
      for (const n of numbers(first, last)) {
        await copy(n, n)
        await query(`update holdfast_search_shard set (documents, length, position) = (
          select holdfast_search_shard.documents + count(*), holdfast_search_shard.length + sum(seed.length),
            holdfast_search_shard.position + max(seed.position) from seed)`)
      }
      await query(`update holdfast_search_word word set documents = word.documents + seed_word.documents * ${last - first + 1}
        from seed_word where word.term = seed_word.term`)
      await query(definition)
    }
  },
}

export const jobs = {
  SQLite: (engine) => sqliteRows(engine, 'holdfast_job', 'seq', 'id'),
  Postgres: (engine) =>
    postgresRows(engine, 'holdfast_job', {
      seq: "nextval('holdfast_job_seq')",
      id: suffixed('id'),
      key: suffixed('key'),
    }),
}
