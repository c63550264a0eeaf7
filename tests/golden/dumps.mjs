/**
 * Portable dumps of a store, as gzipped JSON.
 *
 * A server's clock cannot be set, so `load` moves the expiry of records and cache entries forward by the age of the dump. Leases and due
 * times are left to pass, as after an outage. With `keepsLeases`, a server's leases whose holders the reader checks are extended. Nothing else is changed.
 */
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { gunzipSync, gzipSync } from 'node:zlib'
import { Redis } from 'ioredis'
import mysql from 'mysql2/promise'
import { runSql } from './stores.mjs'

const filesIn = (folder) =>
  fs.readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name)
    return entry.isDirectory() ? filesIn(path) : entry.isFile() ? [path] : []
  })

const files = {
  dump: ({ address: { folder } }) =>
    filesIn(folder).map((path) => [relative(folder, path), fs.readFileSync(path, 'base64')]),
  load({ address: { folder } }, data) {
    for (const [name, bytes] of data) {
      fs.mkdirSync(dirname(join(folder, name)), { recursive: true })
      fs.writeFileSync(join(folder, name), bytes, 'base64')
    }
  },
}

/** A prepared statement keeps the file open until it is collected, so only a `SELECT` gets one. */
function inFile({ address }, sql) {
  const database = new DatabaseSync(join(address.folder, 'holdfast.db'))
  const rows = sql.startsWith('SELECT') ? database.prepare(sql).all() : database.exec(sql)
  database.close()
  return rows
}

/** @returns the statements that fill the connection's current database. */
async function dumpMariadbDatabase(rows) {
  const statements = []
  for (const [table] of await rows('SHOW TABLES')) {
    statements.push((await rows(`SHOW CREATE TABLE ${table}`))[0][1])
    const [[columns]] =
      await rows(`SELECT group_concat('\`', column_name, '\`') FROM information_schema.columns
          WHERE table_schema = DATABASE() AND table_name = '${table}' AND is_generated = 'NEVER'`)
    for (const row of await rows(`SELECT ${columns} FROM ${table}`)) {
      statements.push(mysql.format(`INSERT INTO ${table} (${columns}) VALUES (?)`, [row]))
    }
  }
  for (const [, name] of await rows('SHOW PROCEDURE STATUS WHERE db = DATABASE()')) {
    const [[, , text]] = await rows(`SHOW CREATE PROCEDURE ${name}`)
    statements.push(text.replace(/ DEFINER=\S+/, ''))
  }
  for (const [name] of await rows('SHOW TRIGGERS')) {
    const [[, , text]] = await rows(`SHOW CREATE TRIGGER ${name}`)
    statements.push(text.replace(/ DEFINER=\S+/, ''))
  }
  return statements
}

const hasCache = (schema) => /\bholdfast_cache\b/.test(schema)

/** The leases that the reader finds and evicts. Their waiters, gates and sessions are left to expire. */
const checkedLeases =
  ':((waiters|lifts|resizers):(lock|read-write|semaphore|election)|shop:lock/invoice)/'
const checkedRedisKeys = new RegExp(`${checkedLeases}[^}]*\\}(:notes)?$`)
const dayMs = 86_400_000

const engines = {
  // Its member runs on the reader's clock.
  cluster: { ...files, bootOf: () => 'any' },
  // Its cache runs on the reader's clock.
  sqlite: {
    dump(store) {
      inFile(store, 'PRAGMA wal_checkpoint(TRUNCATE)')
      return files.dump(store).filter(([name]) => name.endsWith('.db'))
    },
    load(store, data, ageMs) {
      files.load(store, data)
      inFile(store, `UPDATE holdfast_document SET expires_ms = expires_ms + ${ageMs}`)
    },
    bootOf: (store) => inFile(store, 'SELECT boot FROM holdfast_lease_token')[0].boot,
  },
  postgres: {
    async dump(store) {
      const args = ['--inserts', '--no-owner', '--no-privileges', store.address.url]
      const sql = execFileSync('pg_dump', args, { encoding: 'utf8', maxBuffer: 2 ** 30 }).replace(
        /^\\.*restrict .*$/gm,
        '',
      )
      const [{ xid }] = await runSql(store, 'SELECT txid_current()::int AS xid')
      return { sql, xid }
    },
    async load(store, { sql, xid }, ageMs) {
      await runSql(store, sql)
      // Positions in a topic are transaction ids. For 0.2, this makes the load stand for the same server. Later releases
      // store the server's identity, so their dumps count as a restore.
      await runSql(
        store,
        `DO $$ BEGIN WHILE txid_current() <= ${xid} LOOP COMMIT; END LOOP; END $$`,
      )
      const age = `interval '${ageMs / 1_000} seconds'`
      await runSql(store, `UPDATE holdfast_record SET expires = expires + ${age}`)
      if (hasCache(sql)) await runSql(store, `UPDATE holdfast_cache SET ends = ends + ${age}`)
    },
    extendLeases: (store, untilMs) =>
      runSql(
        store,
        `UPDATE holdfast_lease SET until = to_timestamp(${untilMs / 1_000}),
          holders = (SELECT jsonb_object_agg(key, jsonb_set(value, '{1}', '${untilMs}')) FROM jsonb_each(holders))
        WHERE name ~ '${checkedLeases}'`,
      ),
  },
  mariadb: {
    async dump({ address }) {
      const options = { uri: address.url, supportBigNumbers: true, bigNumberStrings: true }
      const connection = await mysql.createConnection({ ...options, rowsAsArray: true })
      const rows = async (text) => (await connection.query(text))[0]
      const statements = await dumpMariadbDatabase(rows)
      for (const [name] of await rows(`SHOW DATABASES LIKE 'app%'`)) {
        await rows(`USE ${name}`)
        statements.push(
          `CREATE DATABASE ${name}`,
          `USE ${name}`,
          ...(await dumpMariadbDatabase(rows)),
        )
      }
      await connection.end()
      return statements
    },
    async load(store, statements, ageMs) {
      await runSql(store, ['SET foreign_key_checks = 0', ...statements].join(';\n'))
      await runSql(store, `UPDATE holdfast_record SET expires = expires + ${ageMs} * 1000`)
      if (hasCache(statements.join()))
        await runSql(
          store,
          `UPDATE holdfast_cache SET ends = ends + ${ageMs}, row_ends = row_ends + ${ageMs}`,
        )
    },
    extendLeases: (store, untilMs) =>
      runSql(
        store,
        `UPDATE holdfast_lease_holder SET ends = ${untilMs} * 1000 WHERE name REGEXP '${checkedLeases}'`,
      ),
  },
  redis: {
    async dump({ address }) {
      const client = new Redis(address.url)
      const entries = []
      for (const key of (await client.keys('*')).sort()) {
        const [ttlMs, bytes] = [await client.pttl(key), await client.dumpBuffer(key)]
        if (bytes) entries.push([key, Math.max(0, ttlMs), bytes.toString('base64')])
      }
      client.disconnect()
      return entries
    },
    async load({ address }, entries, ageMs) {
      const client = new Redis(address.url)
      for (const [key, ttlMs, bytes] of entries) {
        await client.restore(key, ttlMs, Buffer.from(bytes, 'base64'))
        if (!/^\{holdfast:records:.*ends$/.test(key)) continue
        for (const member of await client.zrange(key, 0, -1))
          await client.zincrby(key, ageMs, member)
      }
      client.disconnect()
    },
    async extendLeases({ address }, untilMs, entries) {
      const client = new Redis(address.url)
      for (const [key, , bytes] of entries.filter(([key]) => checkedRedisKeys.test(key))) {
        // The key may have expired since `load`.
        await client.restore(key, untilMs, Buffer.from(bytes, 'base64'), 'REPLACE', 'ABSTTL')
        if ((await client.type(key)) !== 'zset') continue
        for (const member of await client.zrange(key, 0, -1))
          await client.zadd(key, untilMs, member)
      }
      client.disconnect()
    },
  },
}

export const dumpedEngines = Object.keys(engines)

/** @param version a release, or the absolute path of a folder with dumps. */
export const dumpFile = (version, engine) =>
  new URL(`${version}/${engine}.json.gz`, import.meta.url)

export async function saveDump(version, store, written) {
  const file = dumpFile(version, store.engine)
  const data = await engines[store.engine].dump(store)
  fs.mkdirSync(new URL('.', file), { recursive: true })
  fs.writeFileSync(file, gzipSync(JSON.stringify({ ...written, data }), { level: 9 }))
}

/**
 * @param options.keepsLeases asks for the leases that the reader checks to be still held. A server's are extended. For files,
 * the reader gets a stopped clock of the writer's boot, because a reboot ends their leases.
 * @returns what the reader needs.
 */
export async function loadDump(version, store, { keepsLeases = false } = {}) {
  const bytes = fs.readFileSync(dumpFile(version, store.engine))
  const { data, facts, writtenAtMs } = JSON.parse(gunzipSync(bytes))
  const { load, extendLeases, bootOf } = engines[store.engine]
  await load(store, data, Math.max(0, Date.now() - writtenAtMs))
  if (!keepsLeases) return { facts, writtenAtMs }
  await extendLeases?.(store, Date.now() + dayMs, data)
  const stoppedClock = bootOf && { wallMs: writtenAtMs, bootId: bootOf(store) }
  return { facts, writtenAtMs, areLeasesHeld: true, stoppedClock }
}
