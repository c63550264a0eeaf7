/** What `holdfast move` refuses, and that nothing has changed afterwards. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { job } from 'holdfast/jobs'
import { queue } from 'holdfast/messaging'
import { test } from 'vitest'
import { freePorts } from '../../../src/testing/engines/ports.ts'
import { runSql } from '../../golden/stores.mjs'
import { expectOpenPoolStopped, expectProcessFound } from './processes.ts'
import {
  addressIn,
  command,
  type Kind,
  move,
  storeFactory,
  suiteOn,
  transferOf,
  withNode,
  wordsOf,
} from './stores.ts'

const newStore = storeFactory()

async function withJob(kind: Kind) {
  const store = await newStore(kind)
  await withNode(store, (node) => job(node, 'mail').begin('hello', { id: 'one' }))
  return store
}
const findJob = (store, options?) =>
  withNode(store, (node) => job(node, 'mail').find('one'), options)
const tablesOf = (store) =>
  runSql(store, "SELECT tablename FROM pg_tables WHERE tablename LIKE 'holdfast%'")

suiteOn(['postgres', 'redis'], 'holdfast move refuses', () => {
  test('a wrong address, without showing its password or creating a file', async ({ expect }) => {
    const [from, to] = [await withJob('sqlite'), await newStore('sqlite')]
    const before = readFileSync(from.store)
    const [port] = await freePorts(1)
    const closed = `user:hunter2@127.0.0.1:${port}`
    const cases = [
      [from.store, `postgres://${closed}/shop?password=hunter2`, 1, 'cannot be opened'],
      [`redis://${closed}`, to.store, 1, 'cannot be opened'],
      [from.store, `mysql://${closed}/shop`, 1, 'cannot be opened'],
      [from.store, `postgress://${closed}/shop`, 2, 'neither a known URL nor a file'],
      [from.store, `${closed}/shop.db`, 2, 'neither a known URL nor a file'],
      [join(to.address.folder, 'missing.db'), to.store, 2, 'does not exist'],
    ] as const
    for (const [source, target, code, message] of cases) {
      const env = { ...process.env, HOLDFAST_MOVE_FROM: source, HOLDFAST_MOVE_TO: target }
      const result = await command(['--namespace', 'shop'], { env, cwd: to.address.folder })
      expect(result).toMatchObject({ code, stdout: '', stderr: expect.stringContaining(message) })
      expect(result.stderr).not.toContain('hunter2')
    }
    expect(readdirSync(to.address.folder)).toEqual([])
    expect(readFileSync(from.store).equals(before)).toBe(true)
  })

  test("a namespace without data, and another application's file", async ({ expect }) => {
    const [from, to, foreign] = [
      await withJob('redis'),
      await newStore('postgres'),
      await newStore('sqlite'),
    ]
    await expect(move(from, to, { namespace: 'shpo' })).rejects.toThrow(
      /namespace "shpo"; it has the namespaces shop$/,
    )
    const database = new DatabaseSync(foreign.store)
    database.exec('CREATE TABLE orders (id TEXT)')
    database.close()
    await expect(move(from, foreign)).rejects.toThrow("another application's SQLite database")
    expect(await tablesOf(to)).toEqual([])
  })

  for (const kind of ['sqlite', 'postgres', 'redis'] as const) {
    test(`the same store on both sides, on ${kind}`, async ({ expect }) => {
      const store = await withJob(kind)
      const alias = kind === 'postgres' ? { schema: 'public' } : {}
      await expect(move(store, { ...store, ...alias }, { replace: true })).rejects.toThrow(
        'the same store',
      )
      expect(await findJob(store)).toMatchObject({ input: 'hello' })
    })

    test(`an idle process that only sends, on ${kind}`, async ({ expect }) => {
      const [from, to] = [await newStore(kind), await newStore('sqlite')]
      await withNode(from, async (node) => {
        const send = () => queue(node, 'orders').send('one')
        await send()
        // On Postgres it shows by its connection, which a pool closes after ten idle seconds.
        const sending = kind === 'postgres' ? setInterval(send, 3_000) : undefined
        const { code, stderr } = await command(wordsOf(from, to))
        clearInterval(sending)
        expect({ code, stderr }).toEqual({
          code: 1,
          stderr: expect.stringContaining('is in use on the source'),
        })
        await send()
      })
      expect(existsSync(to.store)).toBe(false)
    })
  }

  test('a process without workers, beside another namespace', async ({ expect }) => {
    await expectProcessFound(expect, await newStore('postgres'), await newStore('sqlite'))
  })

  test('the writes of a process with its own pool, after the move', async ({ expect }) => {
    await expectOpenPoolStopped(expect, await newStore('postgres'), await newStore('sqlite'))
  })

  test('a worker on the target, beside another namespace', async ({ expect }) => {
    const [from, to] = [await withJob('sqlite'), await newStore('postgres')]
    await withNode(to, (node) => job(node, 'mail').begin(1), { namespace: 'bank' })
    await withNode(to, async (node) => {
      job(node, 'idle').consume(() => {}, { concurrency: 1, ttlMs: 1_500 })
      await node.start()
      await expect.poll(() => job(node, 'idle').workers()).toHaveLength(1)
      await expect(move(from, to, { replace: true, watchMs: 15_000 })).rejects.toThrow(
        /in use on the target .*found a worker/,
      )
    })
  })

  test('an occupied target, until --ports or --replace says what to do', async ({ expect }) => {
    const [from, to] = [await withJob('redis'), await newStore('postgres')]
    await withNode(to, (node) => queue(node, 'orders').send('stays'))
    await expect(move(from, to)).rejects.toThrow(
      /queues \(orders\).* add --ports jobs\. .*\(at least 1\) would be lost with --replace/,
    )
    await move(from, to, { ports: ['jobs'] })
    expect(await findJob(to)).toMatchObject({ input: 'hello' })
    await expect(findJob(from)).rejects.toThrow('were moved to postgres://')
    await withNode(from, (node) =>
      queue(node, 'later').send('the other ports of the source still work'),
    )

    await withNode(to, (node) => job(node, 'mail').cancel('one'))
    await expect(move(to, from, { ports: ['jobs'] })).rejects.toThrow('jobs (mail)')
    const { replaced } = await move(to, from, { ports: ['jobs'], replace: true })
    expect(replaced).toEqual(['jobs (mail)'])
    expect(await findJob(from)).toMatchObject({ status: 'cancelled' })
    expect(await withNode(to, (node) => queue(node, 'orders').stats())).toMatchObject({
      waiting: 1,
    })
  })

  test('the incomplete copy of a move that was given up, until --replace', async ({ expect }) => {
    const [from, to] = [await withJob('sqlite'), await newStore('postgres')]
    const { driver, place } = await addressIn(to)
    const clear = () => Promise.reject(new Error('the connection broke'))
    const transfer = async (context) => ({ ...(await driver.transfer(context)), clear })
    await expect(
      move(from, to, { to: { driver: { ...driver, transfer }, place }, replace: true }),
    ).rejects.toThrow('is unfinished')
    const { stdout } = await command(['--unlock', '--from', from.store, '--namespace', 'shop'])
    expect(stdout).toContain('An incomplete copy may remain')
    await expect(move(from, to)).rejects.toThrow('was given up')
    await move(from, to, { replace: true })
    expect(await findJob(to)).toMatchObject({ input: 'hello' })
  })

  test("a record over the target's limit", async ({ expect }) => {
    const [from, to] = [await newStore('postgres'), await newStore('sqlite')]
    const write = {
      space: 'own',
      key: 'large',
      expected: 'absent',
      value: `"${'ü'.repeat(600_000)}"`,
    }
    await withNode(from, async (node) => (await node.port('records')).put(write))
    await expect(move(from, to)).rejects.toThrow(/"large" in records "own" has 1200002 bytes/)
    expect(existsSync(to.store)).toBe(false)
  })

  test('a second move, and nodes on both sides, while one is running', async ({ expect }) => {
    const [from, to, other] = [
      await withJob('postgres'),
      await newStore('redis'),
      await newStore('sqlite'),
    ]
    const { driver, place } = await addressIn(to)
    async function meanwhile() {
      await expect(move(from, to)).rejects.toThrow('another "holdfast move" is writing')
      await expect(move(from, other)).rejects.toThrow('is running or unfinished')
      await expect(findJob(from)).rejects.toThrow('are being moved to redis://')
      await expect(findJob(to)).rejects.toThrow('are incomplete')
    }
    async function transfer(context) {
      const real = await driver.transfer(context)
      return { ...real, clear: async (kind) => void (kind === 'jobs' && (await meanwhile())) }
    }
    await move(from, to, { to: { driver: { ...driver, transfer }, place }, replace: true })
    expect(await findJob(to)).toMatchObject({ input: 'hello' })
    expect.assertions(5)
  })

  test('to finish if the sides differ, and copies again at the next attempt', async ({
    expect,
  }) => {
    const [from, to] = [await withJob('sqlite'), await newStore('postgres')]
    const { driver, place } = await addressIn(to)
    async function transfer(context) {
      const real = await driver.transfer(context)
      const { jobs } = real.collections
      const damaged = (item) => (item.type === 'job' ? { ...item, input: '"hallo"' } : item)
      const write = (name, items, state) => jobs.write(name, items.map(damaged), state)
      return { ...real, collections: { ...real.collections, jobs: { ...jobs, write } } }
    }
    await expect(
      move(from, to, { to: { driver: { ...driver, transfer }, place } }),
    ).rejects.toMatchObject({
      outcome: 'unknown',
      message: expect.stringContaining('the two sides differ: of jobs "mail"'),
    })
    await move(from, to)
    expect(await findJob(to)).toMatchObject({ input: 'hello' })
    const reader = await transferOf(to)
    expect(JSON.parse(await reader.readMark().finally(reader.close)).run).toBeUndefined()
  })
})
