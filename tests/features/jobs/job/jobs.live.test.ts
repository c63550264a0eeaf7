/** Jobs with real threads, transactions and servers. */
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import BetterSqlite from 'better-sqlite3'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job } from 'holdfast/jobs'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import {
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

function nodeWith(ports) {
  const node = holdfast({
    namespace: expect.getState().currentTestName.slice(-60),
    observe: [],
    ...ports,
  })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  return node
}

function file() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-jobs-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return join(folder, 'shop.db')
}

test("a miss does not wait for the write lock of the outbox's file", async () => {
  const path = file()
  const node = nodeWith({ otherwise: sqlite(file()), database: sqlite(path) })
  const mail = job(node, 'mail')
  await node.start()
  const connection = new DatabaseSync(path, { timeout: 5_000 })
  onTestFinished(() => connection.close())
  connection.exec('BEGIN IMMEDIATE')
  expect(await mail.find('a')).toBeUndefined()
  expect(await mail.cancel('a')).toBe(false)
}, 30_000)

describe('a handler in a worker thread', () => {
  async function resizing(options) {
    const node = nodeWith({ otherwise: sqlite(file()) })
    const resize = job(node, 'resize')
    resize.consume(new URL('./resize.live-child.mjs', import.meta.url), options)
    await node.start()
    return resize
  }

  test('reports progress, errors and its result, and survives the end of its thread', async () => {
    const resize = await resizing({ attemptsMax: 2 })
    const at = new Date(Date.now() + 300)
    const first = await resize.run({ does: 'later', at }, { id: 'a' })
    expect(first.result).toEqual({ threadId: expect.any(Number), at })
    expect(await resize.find('a')).toMatchObject({
      attempt: 1,
      progress: new Set([50]),
      logs: [{ line: 'resizing' }],
    })
    expect((await resize.run({})).result.threadId).toBe(first.result.threadId)
    expect((await resize.run({ does: 'exit' })).result.threadId).toBeGreaterThan(
      first.result.threadId,
    )
    const error = {
      name: 'RangeError',
      stack: expect.stringContaining('resize.live-child'),
      cause: { message: '4 GB' },
    }
    expect(await resize.run({ does: 'throw' })).toMatchObject({ status: 'failed', error })
    await resize.begin({ does: 'hang' }, { id: 'b' })
    for await (const { progress } of resize.watch('b'))
      if (progress !== undefined) await resize.cancel('b')
    expect(await resize.run({})).toMatchObject({ status: 'completed' })
  })

  test('is terminated at its timeout', async () => {
    const resize = await resizing({ attemptsMax: 1, timeoutMs: 300 })
    expect(await resize.run({ does: 'spin' })).toMatchObject({
      error: { code: 'deadline-exceeded' },
    })
  })

  test('fails the start if its module is missing', async () => {
    const node = nodeWith({ otherwise: sqlite(file()) })
    job(node, 'resize').consume(new URL('./missing.mjs', import.meta.url))
    await expect(node.start()).rejects.toMatchObject({
      code: 'configuration',
      message: expect.stringContaining('missing.mjs'),
    })
  })
})

test.each(['the same file', 'another file'])(
  'beginIn joins a synchronous transaction on %s',
  async (where) => {
    const path = file()
    const database = new DatabaseSync(path, { timeout: 5_000 })
    const ports =
      where === 'the same file'
        ? { otherwise: sqlite(path) }
        : { otherwise: sqlite(file()), database: sqlite(database) }
    const node = nodeWith(ports)
    const mail = job(node, 'mail')
    mail.consume((input) => input)
    await node.start()
    for (const end of ['ROLLBACK', 'COMMIT']) {
      database.exec('BEGIN IMMEDIATE')
      expect(mail.beginIn(database, new Map([[end, 1n]]), { id: end })).toMatchObject({ id: end })
      database.exec(end)
    }
    expect(await mail.wait('COMMIT')).toEqual({
      status: 'completed',
      result: new Map([['COMMIT', 1n]]),
    })
    expect(await mail.find('ROLLBACK')).toBeUndefined()
  },
)

engineSuite(['postgres', 'redis'], 'beginIn on Postgres', () => {
  const servers = {}
  let pool: pg.Pool
  beforeAll(async () => {
    ;[servers.postgres, servers.redis] = await Promise.all([postgresServer(), redisServer()])
    pool = new pg.Pool({ connectionString: servers.postgres.url })
  })
  afterAll(async () => {
    await pool.end()
    await Promise.all(Object.values(servers).map((server) => server.stop()))
  })

  async function transaction(end, work) {
    const tx = await pool.connect()
    try {
      await tx.query('BEGIN')
      await work(tx)
    } finally {
      await tx.query(end)
      tx.release()
    }
  }

  test('start() settles if the node is stopped while it opens', async () => {
    const node = nodeWith({ otherwise: postgres(servers.postgres.url) })
    job(node, 'mail').consume(() => {})
    const started = node.start().then(
      () => 'started',
      (error) => error.code,
    )
    await node.stop()
    expect(['started', 'closed']).toContain(await started)
  })

  test('stores the job in the transaction, and holds up no other job', async () => {
    const node = nodeWith({ otherwise: postgres(pool, { schema: 'work' }) })
    const mail = job(node, 'mail', { permits: 5 })
    await transaction('ROLLBACK', (tx) => mail.beginIn(tx, 0, { id: 'gone' }))
    mail.consume((input) => input)
    await node.start()
    await transaction('COMMIT', async (tx) => {
      await mail.beginIn(tx, 1, { id: 'kept' })
      await expect(mail.beginIn(tx, 2, { id: 'kept' })).rejects.toMatchObject({ code: 'id-reused' })
      expect([await mail.run(3), await mail.find('kept')]).toEqual([
        { status: 'completed', result: 3 },
        undefined,
      ])
    })
    expect([(await mail.find('kept')).input, await mail.find('gone')]).toEqual([1, undefined])
    expect(() => mail.beginIn(pool, 1)).toThrow('expected an open transaction')
  })

  test('a job for Redis can be cancelled right after the commit, by another process', async () => {
    const [web, other] = [1, 2].map(() =>
      nodeWith({
        otherwise: redis(servers.redis.url),
        database: postgres(pool, { schema: 'own' }),
      }),
    )
    const [sender, receiver] = [web, other].map((node) => job(node, 'reminder'))
    expect(await receiver.find('a')).toBeUndefined()
    await transaction('COMMIT', (tx) => sender.beginIn(tx, 1, { id: 'a' }))
    const cancelled = receiver.cancel('a')
    expect(await receiver.cancel('b')).toBe(false)
    await web.start()
    expect(await cancelled).toBe(true)
  })

  test('reaches Redis through the outbox, also after the process that began it has stopped', async () => {
    const ports = () => ({ otherwise: redis(servers.redis.url), database: postgres(pool) })
    const web = nodeWith(ports())
    for (const end of ['ROLLBACK', 'COMMIT'])
      await transaction(end, (tx) =>
        job(web, 'mail').beginIn(tx, new Date(7), { id: end, priority: 3 }),
      )
    await web.stop()
    const worker = nodeWith(ports())
    const mail = job(worker, 'mail')
    mail.consume((input) => input)
    await worker.start()
    await expect.poll(() => mail.find('COMMIT')).toMatchObject({ result: new Date(7), priority: 3 })
    expect(await mail.find('ROLLBACK')).toBeUndefined()
  })
})

describe("a second SQLite library on the node's file", () => {
  const refusal = {
    code: 'configuration',
    message: expect.stringContaining('two SQLite libraries'),
  }

  function connect(path, { isSecondLibrary }) {
    const connection = new (isSecondLibrary ? BetterSqlite : DatabaseSync)(path, { timeout: 5_000 })
    onTestFinished(() => void connection.close())
    return connection
  }

  test('fails the start, under any path, and leaves the file as it is', async () => {
    const path = file()
    const connection = connect(path, { isSecondLibrary: true })
    symlinkSync(path, `${path}.link`)
    const node = nodeWith({ otherwise: sqlite(`${path}.link`), database: sqlite(connection) })
    job(node, 'mail')
    await expect(node.start()).rejects.toMatchObject(refusal)
    expect(
      connection.prepare("SELECT name FROM sqlite_master WHERE name = 'holdfast_job'").all(),
    ).toEqual([])
  })

  test('is refused by beginIn, which leaves no job', async () => {
    const path = file()
    const node = nodeWith({ otherwise: sqlite(path) })
    const mail = job(node, 'mail')
    mail.consume(() => {})
    await node.start()
    const connection = connect(path, { isSecondLibrary: true })
    connection.exec('BEGIN IMMEDIATE')
    expect(() => mail.beginIn(connection, 1, { id: 'a' })).toThrow(expect.objectContaining(refusal))
    connection.exec('COMMIT')
    expect(await mail.find('a')).toBeUndefined()
  })

  test.each([
    ['a second library on another file', true],
    ['the same library on the same file', false],
  ])('is not confused with %s', async (_, isSecondLibrary) => {
    const path = file()
    const connection = connect(path, { isSecondLibrary })
    const otherwise = sqlite(isSecondLibrary ? file() : path)
    const node = nodeWith({ otherwise, database: sqlite(connection) })
    const mail = job(node, 'mail')
    mail.consume((input) => input)
    await node.start()
    connection.exec('BEGIN IMMEDIATE')
    mail.beginIn(connection, 1, { id: 'a' })
    connection.exec('COMMIT')
    expect(await mail.wait('a')).toMatchObject({ result: 1 })
  })
})
