/** What nodes find on both sides after a move, and what the command says. */

import { execFile } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { promisify } from 'node:util'
import { reencrypt } from 'holdfast'
import { counter, lock, sequence } from 'holdfast/coordination'
import { job } from 'holdfast/jobs'
import { queue } from 'holdfast/messaging'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { tcc } from 'holdfast/transactions'
import { test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { unlockSource } from '../../../src/tools/move/unlock.ts'
import { expectRecords, golden, namespace as oldNamespace } from '../../golden/0.1/fixture.ts'
import { project, runSql } from '../../golden/stores.mjs'
import { expectLimitsMove } from './rates.ts'
import { recordPortCases } from './record-ports.ts'
import { addressIn, command, move, storeFactory, suiteOn, withNode, wordsOf } from './stores.ts'

const newStore = storeFactory()

function runtimeAhead(byMs: number) {
  const real = nodeRuntime()
  return { ...real, clock: { ...real.clock, wallMs: () => real.clock.wallMs() + byMs } }
}

/** A new fencing token, record version and incarnation. */
async function numbersOf(node): Promise<bigint[]> {
  const token = await lock(node, 'invoice', { ttlMs: 5_000 }).run('42', (held) => held.token)
  const records = await node.port('records')
  const stored = await records.get('own', 'key')
  if (stored)
    await records.put({ space: 'own', key: 'key', expected: stored.version, expiresInMs: 0 })
  const version = await records.put({ space: 'own', key: 'key', expected: 'absent', value: '1' })
  const session = await (await node.port('registry')).openSession({ ttlMs: 5_000, owner: 'test' })
  await session.close()
  return [token, version, session.incarnation]
}

suiteOn(['postgres', 'redis'], 'after holdfast move', () => {
  recordPortCases(newStore, 'postgres')

  for (const aheadMs of [1_500, 3_600_000]) {
    test(`numbers go on rising on engines whose clocks are ${aheadMs} ms behind`, async ({
      expect,
    }) => {
      const stores = [
        await newStore('sqlite'),
        await newStore('redis'),
        await newStore('postgres'),
        await newStore('sqlite'),
      ]
      let before = await withNode(stores[0], numbersOf, { runtime: runtimeAhead(aheadMs) })
      for (const [at, store] of stores.slice(1).entries()) {
        await move(stores[at], store)
        const kept = await withNode(store, async (node) =>
          (await node.port('records')).get('own', 'key'),
        )
        expect(kept.version).toBe(before[1])
        const after = await withNode(store, numbersOf)
        for (const [index, number] of after.entries()) expect(number).toBeGreaterThan(before[index])
        before = after
      }
    })
  }

  test('limits and blocks go on, and going back revives no block or cache entry', async ({
    expect,
  }) => {
    await expectLimitsMove(expect, [
      await newStore('sqlite'),
      await newStore('redis'),
      await newStore('postgres'),
    ])
  })

  const rate = tokenBucket({ count: 2, everyMs: 3_600_000 })
  const logins = (node) => limiter(node, 'logins', { rate, outage: 'refuse' })
  function crash(text: string) {
    if (text.startsWith('compared')) throw new Error('crashed')
  }
  for (const [title, onSource, onTarget, blocked] of [
    ['deletes the blocks that an abandoned move has copied', ['ann', 'bob'], [], ['bob']],
    ['deletes such blocks even if the source has no limits left', ['ann'], [], []],
    ["keeps the target's blocks if an abandoned move has copied none", [], ['bob'], ['bob']],
  ] as [string, string[], string[], string[]][]) {
    test(`--replace ${title}`, async ({ expect }) => {
      const [from, to] = [await newStore('sqlite'), await newStore('sqlite')]
      const block = (keys) => (node) =>
        Promise.all(keys.map((key) => logins(node).block(key, { forMs: 3_600_000 })))
      await withNode(from, async (node) => (await node.port('records')).add('sums', 'a', { by: 1 }))
      await withNode(from, block(onSource))
      await withNode(to, block(onTarget))
      await expect(move(from, to, { progress: crash })).rejects.toThrow('crashed')
      await unlockSource({ runtime: nodeRuntime(), namespace: 'shop', from: await addressIn(from) })
      await withNode(from, (node) => logins(node).reset('ann'))
      await move(from, to, { replace: true })
      await withNode(to, async (node) => {
        for (const key of ['ann', 'bob'])
          expect((await logins(node).take(key)).allowed, key).toBe(!blocked.includes(key))
      })
    })
  }

  test('counters, their remembered ids and sequences go on, and records expire', async ({
    expect,
  }) => {
    const stores = [
      await newStore('postgres'),
      await newStore('sqlite'),
      await newStore('postgres-schema'),
    ]
    const count = async (node) => [
      await counter(node, 'stock').add('soap', 3, { id: 'delivery-1' }),
      await sequence(node, 'customer', { step: 1 }).next(),
    ]
    const write = { space: 'own', expected: 'absent', value: '1' }
    await withNode(stores[0], async (node) => {
      await count(node)
      const records = await node.port('records')
      await records.put({ ...write, key: 'due', dueInMs: 0 })
      await records.put({ ...write, key: 'later', dueInMs: 3_600_000 })
      const expiring = Array.from({ length: 100 }, (_, at) => ({
        space: 'short',
        key: `${at}`,
        expiresInMs: 20 * (at + 1),
      }))
      await Promise.all(expiring.map((one) => records.put({ ...write, ...one })))
    })
    await move(stores[0], stores[1])
    await move(stores[1], stores[2])
    await withNode(stores[2], async (node) => {
      expect((await count(node)).map(Number)).toEqual([3, 2])
      const records = await node.port('records')
      const taken = await records.take('own', { limit: 10, holdMs: 7_200_000 })
      expect(taken.records.map(({ key }) => key)).toEqual(['due'])
      expect(taken.nextInMs).toBeGreaterThan(3_000_000)
      await expect.poll(() => records.list('short', { limit: 1 })).toEqual([])
    })
  })

  test('the source names the target without its password, until --unlock', async ({ expect }) => {
    const [from, server] = [await newStore('sqlite'), await newStore('postgres')]
    const to = { ...server, store: `${server.store}?application_name=hunter2` }
    const find = (store) => withNode(store, (node) => job(node, 'mail').find('one'))
    await withNode(from, (node) => job(node, 'mail').begin('hello', { id: 'one' }))
    const first = await command(wordsOf(from, to))
    expect(first.stdout).toMatch(/Both sides are equal.\n {2}jobs +1 name, 1 job or run\n/)
    const { host, pathname } = new URL(to.store)
    await expect(find(from)).rejects.toThrow(
      `were moved to postgres://${host}${pathname}; name that engine`,
    )

    await withNode(to, async (node) => {
      await job(node, 'mail').cancel('one')
      const again = await command([...wordsOf(from, to), '--replace'])
      expect(again).toMatchObject({ code: 0, stdout: expect.stringContaining('was already moved') })
    })
    expect(await find(to)).toMatchObject({ status: 'cancelled' })
    expect(await command(['--unlock', '--from', from.store, '--namespace', 'shop'])).toMatchObject({
      code: 0,
    })
    expect(await find(from)).toMatchObject({ status: 'waiting' })
  })

  test('the summary names what stays, and what the target cannot do', async ({ expect }) => {
    const [from, to] = [await newStore('postgres'), await newStore('redis')]
    await withNode(from, async (node) => {
      await sequence(node, 'orders').next()
      const book = tcc(node, 'book', { version: 1 }).step('seat', {
        try() {},
        confirm() {},
        cancel() {},
      })
      await node.start()
      await book.run({})
    })
    await runSql(
      from,
      `CREATE TABLE holdfast_outbox (outbox TEXT); INSERT INTO holdfast_outbox VALUES ('shop/mail'), ('shop2/mail')`,
    )
    const { stdout } = await command(wordsOf(from, to))
    expect(stdout).toContain(
      'unsent outbox messages and their dead letters: 1; they are sent only if',
    )
    expect(stdout).toContain('does not offer search, database')
    expect(stdout).toContain('sequences, TCC transactions and commit protocols refuse to run on it')
    await withNode(from, (node) => node.port('database'))
  })

  test('reencrypt checks jobs and messages on the engine to which they have moved', async ({
    expect,
  }) => {
    const stores = [await newStore('sqlite'), await newStore('redis'), await newStore('postgres')]
    const [old, next] = ['0123456789abcdef'.repeat(4), 'fedcba9876543210'.repeat(4)]
    const write = async (node) => {
      await job(node, 'mail').begin('hello')
      await queue(node, 'orders').send('soap')
      const records = await node.port('records')
      await expect.poll(() => records.list('encrypted-uses', { limit: 10 })).toHaveLength(2)
    }
    await withNode(stores[0], write, { secrets: [old] })
    await move(stores[0], stores[1])
    await move(stores[1], stores[2])
    const rotate = async (node) => {
      expect(await reencrypt(node, { check: true })).toMatchObject({ oldSecrets: 'needed' })
      expect(await reencrypt(node)).toMatchObject({ oldSecrets: 'unused', unchecked: [] })
    }
    await withNode(stores[2], rotate, { secrets: [next, old] })
  })

  test('a second move does not report the limits that the first has moved', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('redis')]
    await withNode(from, async (node) => {
      const rate = tokenBucket({ count: 1, everyMs: 1_000 })
      await limiter(node, 'logins', { rate, outage: 'refuse' }).block('ann', { forMs: 3_600_000 })
      await job(node, 'mail').begin('hello')
    })
    await move(from, to, { ports: ['rates'] })
    expect((await move(from, to, { ports: ['jobs'] })).leftovers).toEqual([])
  })

  test('a file of release 0.1 has moved', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('postgres')]
    const [, writtenAtMs] = /holdfast_record_sequence" VALUES\('.+?',\d+,(\d+)/.exec(golden.stores)
    const database = new DatabaseSync(from.store)
    database.exec(
      `${golden.stores.replace(/\b17\d{11}\b/g, (ms) => Number(ms) - writtenAtMs + Date.now() - 60_000)}; PRAGMA user_version = 1`,
    )
    await expect(move(from, to)).rejects.toThrow(`it has the namespaces`)
    expect(database.prepare('PRAGMA user_version').get().user_version).toBe(1)
    database.close()
    await move(from, to, { namespace: oldNamespace })
    await withNode(to, (node) => expectRecords(node, golden.tokens.sqlite), {
      namespace: oldNamespace,
    })
  })

  test('a node on another engine is refused until the work in the default file has moved', async ({
    expect,
  }) => {
    const to = await newStore('postgres')
    const cwd = to.address.folder
    mkdirSync(join(cwd, '.holdfast'))
    const script = `
      const load = (path) => import(${JSON.stringify(join(project, 'dist/'))} + path)
      const [{ holdfast }, { job }, { postgres }] = await Promise.all(['index.js', 'api/jobs.js', 'api/drivers/postgres.js'].map(load))
      const node = holdfast({ namespace: 'shop', otherwise: postgres(process.argv[1]) })
      await Promise.all([job(node, 'mail').find('one'), node.port('records')])
      await node.stop()`
    const start = () =>
      promisify(execFile)(process.execPath, ['--input-type=module', '-e', script, to.store], {
        cwd,
        env: { ...process.env, NODE_ENV: '' },
      })
    const file = { ...(await newStore('sqlite')), store: join(cwd, '.holdfast/shop.db') }
    await withNode(file, async (node) => {
      await job(node, 'mail').begin('ended', { id: 'ended' })
      await job(node, 'mail').cancel('ended')
    })
    await start()
    await withNode(file, (node) => job(node, 'mail').begin('hello'))
    await expect(start()).rejects.toThrow('still holds jobs or workflow runs')
    const { code, stderr } = await command(['--to', to.store, '--namespace', 'shop', '--replace'], {
      cwd,
    })
    expect(code, stderr).toBe(0)
    await start()
  })
})
