/** A move beside work that it must not take, delete or overlook. */
import { dynamicRules, holdfast } from 'holdfast'
import { job } from 'holdfast/jobs'
import { queue, topic } from 'holdfast/messaging'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { runSql } from '../../golden/stores.mjs'
import { addressIn, move, storeFactory, suiteOn, withNode } from './stores.ts'

const newStore = storeFactory()
const eu = { namespace: 'shop:eu' }

const send = (store, name, options?) =>
  withNode(store, (node) => queue(node, name).send(1), options)
const waiting = async (store, name, options?) =>
  (await withNode(store, (node) => queue(node, name).stats(), options)).waiting
const begin = (store, options?) => withNode(store, (node) => job(node, 'mail').begin(1), options)

/** The address of a store whose transfer has some calls replaced. */
async function hooked(store, changes) {
  const { driver, place } = await addressIn(store)
  async function transfer(context) {
    const real = await driver.transfer(context)
    return { ...real, ...changes(real) }
  }
  return { driver: { ...driver, transfer }, place }
}

suiteOn(['postgres', 'mariadb'], 'holdfast move', () => {
  for (const kind of ['postgres', 'mariadb'] as const) {
    test(`leaves the queues and topics of a longer namespace alone on ${kind}`, async ({
      expect,
    }) => {
      const [server, file] = [await newStore(kind), await newStore('sqlite')]
      await Promise.all([send(server, 'us:orders'), send(server, 'orders', eu)])
      await send(server, 'us:returns')
      await withNode(server, (node) => topic(node, 'news').send(1), eu)

      const { summaries, leftovers } = await move(server, file)
      expect(summaries).toMatchObject([{}, { kind: 'queues', names: 2 }, { names: 0 }, {}])
      expect(leftovers.map(({ what }) => what)).toEqual([
        'queues of other namespaces (shop:eu:orders)',
        'logs of other namespaces (shop:eu:news)',
      ])
      await move(file, server, { replace: true })
      const nested = await move(server, await newStore('sqlite'), { namespace: 'shop:us' }).catch(
        String,
      )
      expect(nested).toContain('has no jobs')
      expect([await waiting(server, 'us:orders'), await waiting(server, 'orders', eu)]).toEqual([
        1, 1,
      ])
    })
  }

  test('carries dynamic rules and their history', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('mariadb')]
    const rate = tokenBucket({ count: 100, everyMs: 1_000 })
    const withRules = (store, work) =>
      withNode(store, async (node) => {
        const [rules, login] = [
          dynamicRules(node),
          limiter(node, 'login', { rate, outage: 'allow' }),
        ]
        await node.start()
        return work(rules, login)
      })
    const change = await withRules(from, (rules) =>
      rules.set('limiter/login', { count: 5 }, { forMs: 3_600_000 }),
    )
    await move(from, to)
    const moved = await withRules(to, async (rules, login) => [
      login.rate.rule.count,
      await rules.history(),
    ])
    expect(moved).toEqual([5, [change]])
  })

  test('refuses to delete or fill a queue that may be of a longer namespace', async ({
    expect,
  }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('postgres')]
    await send(from, 'eu:returns')
    await send(to, 'orders', eu)
    // An older release may have recorded no owner on this server.
    await runSql(to, 'delete from holdfast_record')
    await expect(move(from, to, { replace: true })).rejects.toThrow(
      '(eu:orders) of "shop" cannot be told',
    )
    await begin(to, eu)
    await expect(move(from, to)).rejects.toThrow('(eu:returns) of "shop" cannot be told')
    expect(await waiting(to, 'orders', eu)).toBe(1)
  })

  test('keeps the ports that stayed, when the others come back', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('sqlite')]
    await begin(from)
    await send(from, 'orders')
    await move(from, to, { ports: ['jobs'] })
    await expect(move(to, from, { replace: true })).rejects.toThrow(
      /queues \(orders\).* --ports jobs;/,
    )
    await move(to, from, { replace: true, ports: ['jobs'] })
    expect(await waiting(from, 'orders')).toBe(1)
  })

  for (const side of ['source', 'target']) {
    test(`refuses a process that starts on the ${side} during the checks`, async ({ expect }) => {
      const [from, to] = [await newStore('sqlite'), await newStore('sqlite')]
      await begin(from)
      const { driver } = await addressIn(side === 'source' ? from : to)
      const node = holdfast({ namespace: 'shop', otherwise: driver, observe: [] })
      const late = await hooked(to, (real) => ({
        prepare: (kinds) => real.prepare(kinds).then(() => node.port('jobs')),
      }))
      const moving = move(from, to, { to: late }).finally(() => node.stop())
      await expect(moving).rejects.toThrow(`in use on the ${side}`)
      await begin(from)
      expect((await move(from, to)).summaries[0].counts.job).toBe(2)
    })
  }

  test('deletes nothing more after a pause in which another move has finished', async ({
    expect,
  }) => {
    const [from, to] = [await newStore('postgres'), await newStore('postgres')]
    await send(from, 'orders')
    const runtime = nodeRuntime()
    let pausedMs = 0
    const clock = { ...runtime.clock, wallMs: () => runtime.clock.wallMs() + pausedMs }
    let pause: Promise<unknown> | undefined
    const paused = await hooked(to, (real) => ({
      swapMark: async (expected, next) => {
        await pause
        return real.swapMark(expected, next)
      },
      async clear(kind) {
        await real.clear(kind)
        pause ??= move(from, to, { silenceMs: 0 })
        await pause
        pausedMs = 60_000
      },
    }))
    await expect(
      move(from, to, { to: paused, replace: true, runtime: { ...runtime, clock } }),
    ).rejects.toThrow('another "holdfast move" is writing')
    expect(await waiting(to, 'orders')).toBe(1)
  })

  for (const kind of ['postgres', 'postgres-schema'] as const) {
    test(`makes holdfast_begin_job refuse a source on ${kind}, but not the target`, async ({
      expect,
    }) => {
      const [from, to] = [await newStore(kind), await newStore('postgres')]
      const beginIn = (store, namespace) =>
        runSql(
          store,
          `select "${store.schema ?? 'public'}".holdfast_begin_job('${namespace}', 'mail', 1)`,
        )
      // A node that uses only jobs creates no table for the mark.
      await begin(from, { jobs: (await addressIn(from)).driver, otherwise: undefined })
      await beginIn(from, 'shop')
      await move(from, to)
      await expect(beginIn(from, 'shop')).rejects.toThrow("'shop' were moved to postgres://")
      await beginIn(from, 'bank')
      await beginIn(to, 'shop')
      expect(await withNode(to, (node) => job(node, 'mail').stats())).toMatchObject({ waiting: 3 })
    })
  }
})
