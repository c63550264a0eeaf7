/** Accounts in three databases, and processes whose statements, clock and background work the test controls. */
import { randomUUID } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, describe, expect } from 'vitest'
import { byHash, shards } from '../../../../../src/api/data.ts'
import { mariadb } from '../../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../../src/api/drivers/sqlite.ts'
import { nodeRuntime } from '../../../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith } from '../../../../../src/api/testing/engines.ts'
import { closeMs } from '../../../../../src/drivers/shared/branches/sql-branches.ts'
import { holdfast } from '../../../../../src/index.ts'
import { startServer } from '../fixture.ts'
import { type Engine, range, rowsOf } from '../shop.ts'
import { createWires, plainPool } from './wires.ts'

export type Bank = Awaited<ReturnType<typeof openBank>>
export type BankProcess = Awaited<ReturnType<Bank['start']>>
/** SQL, or something that happens between two statements. */
export type Step = string | ((connection) => Promise<unknown>)

export const databaseNames = ['a', 'b', 'c']

const schema = [
  'CREATE TABLE rates (id int PRIMARY KEY, note varchar(40))',
  'CREATE TABLE accounts (id int PRIMARY KEY, note varchar(40))',
  'CREATE TABLE codes (account_id int PRIMARY KEY, code int UNIQUE)',
  'CREATE TABLE entries (account_id int, id int, note varchar(40), PRIMARY KEY (account_id, id))',
]

/** Shorter timers are pauses between attempts. Longer ones are timeouts and periods, which a busy machine must not trigger. */
const shortTimerMs = 100

/** Its clock stands still, and its long and background timers fire only in `advance`. */
function controlledRuntime(engine: Engine) {
  const real = nodeRuntime()
  const pending = new Set<{ dueMs: number; callback(): void }>()
  const startMs = real.clock.monotonicMs()
  let passedMs = 0
  let wallOffsetMs = 0
  function schedule(delayMs: number, callback: () => void, options) {
    // `wires` has already waited for the server to close the connection, and `settle` does not see a timer.
    if (engine === 'mariadb' && delayMs === closeMs) {
      queueMicrotask(callback)
      return { cancel() {} }
    }
    if (delayMs < shortTimerMs && !options?.background) {
      const pass = () => {
        passedMs += delayMs
        callback()
      }
      return real.timers.schedule(delayMs, pass, options)
    }
    const timer = { dueMs: passedMs + delayMs, callback }
    pending.add(timer)
    return { cancel: () => void pending.delete(timer) }
  }
  const clock = {
    bootId: real.clock.bootId,
    monotonicMs: () => startMs + passedMs,
    wallMs: () => real.clock.wallMs() + wallOffsetMs,
  }
  return {
    runtime: { ...real, clock, timers: { ...real.timers, schedule } },
    advance(ms: number): void {
      passedMs += ms
      for (const timer of [...pending])
        if (timer.dueMs <= passedMs && pending.delete(timer)) timer.callback()
    },
    setWallOffset(ms: number): void {
      wallOffsetMs = ms
    },
  }
}

/** `ok`, the outcome of a Holdfast error, or the code of a database's. */
export const endOf = (answer): string =>
  answer instanceof Error ? (answer.outcome ?? answer.code ?? answer.stack) : 'ok'

export async function openBank(engine: Engine, serverUrl: string) {
  const isPostgres = engine === 'postgres'
  const id = `bank_${randomUUID().slice(0, 8)}`
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-bank-'))
  const admin = plainPool(engine, serverUrl)
  const urls = {}
  /** For looking at the databases from outside. */
  const real = {}
  for (const name of databaseNames) {
    await admin.query(`CREATE DATABASE ${id}_${name}`)
    urls[name] = Object.assign(new URL(serverUrl), { pathname: `${id}_${name}` }).href
    real[name] = plainPool(engine, urls[name])
    for (const text of schema) await real[name].query(text)
  }
  await real.a.query('CREATE TABLE notes (id int PRIMARY KEY, note varchar(40))')
  await real.a.query("INSERT INTO notes VALUES (1, '')")
  const closers: (() => Promise<unknown>)[] = []

  /** Runs the steps on one connection. Returns the rows or the error of each. */
  async function run(pool, ...steps: (Step | Step[])[]) {
    const connection = await (isPostgres ? pool.connect() : pool.getConnection())
    const answers = []
    for (const step of steps.flat()) {
      const answer = typeof step === 'string' ? rowsOf(connection, step) : step(connection)
      answers.push(await answer.catch((error) => error))
    }
    if (isPostgres) connection.release(true)
    else connection.destroy()
    return answers
  }

  async function start({ names = databaseNames, isInRealTime = false } = {}) {
    const wires = createWires(engine, Object.fromEntries(names.map((at) => [at, urls[at]])), admin)
    const time = controlledRuntime(engine)
    const runtime = isInRealTime ? nodeRuntime() : time.runtime
    const events = []
    const node = holdfast({
      namespace: id,
      otherwise: sqlite(join(folder, 'node.db')),
      observe: [{ event: (event, fields) => events.push({ event, ...fields }) }],
      runtime,
    })
    const driver = { postgres, mysql, mariadb }[engine]
    const bank = shards(node, 'bank', {
      databases: Object.fromEntries(names.map((at) => [at, driver(wires.pools[at])])),
      placement: byHash({ buckets: 6 }),
      defaultDatabase: 'a',
      tables: { accounts: 'id', entries: 'account_id', codes: 'account_id' },
      broadcast: ['rates'],
    })
    const atomic = bank.pool({ acrossShards: 'atomic' })
    let closing: Promise<void> | undefined
    async function shutDown() {
      wires.heal()
      await node.stop({ drainMs: 0 })
      await wires.close()
      await runtime.close()
    }
    const close = () => {
      closing ??= shutDown()
      return closing
    }
    closers.push(close)
    if (isInRealTime) await node.start()
    await atomic.query('SELECT id FROM accounts')
    await wires.settle()
    /** Lets the recovery of this process look at the databases. */
    async function scan(times = 1): Promise<void> {
      for (const _ of range(times)) {
        time.advance(10_000)
        await wires.settle()
      }
    }
    return { ...time, bank, wires, events, atomic, pool: bank.pool(), scan, close }
  }

  const first = await start()
  await first.pool.query("INSERT INTO rates VALUES (1, '')")
  await first.atomic.query(`INSERT INTO accounts VALUES ${range(24).map((at) => `(${at}, '')`)}`)
  // A recovery must not depend on the order in which a process lists the databases.
  const other = await start({ names: databaseNames.toReversed() })
  const accountsIn = {}
  for (const name of databaseNames) {
    const rows = await rowsOf(real[name], 'SELECT id FROM accounts ORDER BY id')
    accountsIn[name] = rows.map((row) => row.id)
  }

  /** The prepared transactions of this bank, each as the statement that rolls it back. */
  async function prepared(): Promise<{ database: string; rollback: string }[]> {
    if (isPostgres) {
      const text = `SELECT database, gid FROM pg_prepared_xacts WHERE database LIKE '${id}%'`
      return (await rowsOf(admin, text)).map(({ database, gid }) => ({
        database: database.at(-1),
        rollback: `ROLLBACK PREPARED '${gid}'`,
      }))
    }
    return (await rowsOf(admin, 'XA RECOVER')).flatMap(({ formatID, data, gtrid_length: at }) => {
      const database = formats.get(Number(formatID))
      const xid = `'${String(data).slice(0, at)}', '${String(data).slice(at)}', ${formatID}`
      return database ? [{ database, rollback: `XA ROLLBACK ${xid}` }] : []
    })
  }
  const formats = new Map<number, string>()
  for (const name of isPostgres ? [] : databaseNames) {
    const [row] = await rowsOf(real[name], 'SELECT CRC32(DATABASE()) & 2147483647 AS format')
    formats.set(Number(row.format), name)
  }

  /** Ends what a test has left, so that it does not block the next. */
  async function reset(): Promise<void> {
    for (const { wires, events } of [first, other]) {
      await wires.crash()
      wires.heal()
      wires.forgetUse()
      events.length = 0
    }
    for (const { database, rollback } of await prepared())
      await real[database].query(rollback).catch(() => {})
  }

  return {
    engine,
    serverUrl,
    real,
    first,
    other,
    accountsIn,
    start,
    run,
    prepared,
    reset,
    /** A statement that writes the note to the first account of a database. */
    write: (name: string, note: string) =>
      `UPDATE accounts SET note = '${note}' WHERE id = ${accountsIn[name][0]}`,
    read: (name: string) => `SELECT note FROM accounts WHERE id = ${accountsIn[name][0]}`,
    /** The databases in which a row has this note. With `isFinal`, it fails if a transaction still locks one. */
    async showing(note: string, isFinal = false, table = 'accounts'): Promise<string> {
      const text = `SELECT note FROM ${table}${isFinal ? ' FOR UPDATE NOWAIT' : ''}`
      const found = await Promise.all(databaseNames.map((name) => rowsOf(real[name], text)))
      return databaseNames.filter((_, at) => found[at].some((row) => row.note === note)).join('')
    },
    /** Expects that the process has returned all its connections as it got them. */
    async expectClean({ wires }, label = ''): Promise<void> {
      expect(await wires.flaws(), label).toEqual([])
    },
    async close(): Promise<void> {
      for (const close of closers) await close()
      await reset()
      for (const name of databaseNames) {
        await real[name].end()
        await admin.query(`DROP DATABASE ${id}_${name}${isPostgres ? ' WITH (FORCE)' : ''}`)
      }
      await admin.end()
      rmSync(folder, { recursive: true, force: true })
    },
  }
}

/** Except for `engine`, read the members of the bank inside a test. */
export function bankSuite(engine: Engine, ...suites: ((bank: Bank) => void)[]): void {
  engineSuiteWith(describe)(engine, `the pool of shards under faults on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    const bank = { engine } as Bank
    beforeAll(async () => {
      server = await startServer(engine)
      Object.assign(bank, await openBank(engine, server.url))
    }, 180_000)
    afterEach(() => bank.reset())
    afterAll(async () => {
      try {
        await bank.close?.()
      } finally {
        await server?.stop()
      }
    })
    for (const suite of suites) describe(suite.name, () => suite(bank))
  })
}
