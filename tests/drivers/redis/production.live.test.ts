/** One Redis in the states that production has: demoted, half-open, emptied, full, restricted, and shared by key prefix. */
import { describe, expect, test, vi } from 'vitest'
import { schedule } from '../../../src/api/compute.ts'
import { lock } from '../../../src/api/coordination.ts'
import { queue, topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, redisProfile, redisServer } from '../../../src/api/testing/engines.ts'
import { minimalAclRules } from '../../../src/drivers/redis/server/permissions.ts'
import { nodeOn, numbers, problemsOf, sendCommand } from './fixture.ts'
import { clients } from './profiles.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const eventually = (check) => vi.waitFor(check, { timeout: 60_000 })
const terms = { ttlMs: 30_000 }
const one = { concurrency: 1 }
// The tests mostly wait for the driver's timers. With more at once, a busy machine misses its connect timeout.
vi.setConfig({ maxConcurrency: 4 })

/** A queue and a topic with consumers. */
function messaging(node, options = {}) {
  const got = []
  const orders = queue(node, 'orders', options.queue)
  const events = topic(node, 'events', options.topic)
  orders.consume((body) => void got.push(`order ${body}`), one)
  events.group('mail', options.group).consume((body) => void got.push(`event ${body}`), one)
  return {
    got,
    events,
    async passes(body) {
      await Promise.all([orders.send(body), events.send(body)])
      await eventually(() =>
        expect(got).toEqual(expect.arrayContaining([`order ${body}`, `event ${body}`])),
      )
    },
  }
}

engineSuite('redis', 'Redis in production', () => {
  describe.concurrent.each(Object.keys(clients))('over %s', (name) => {
    const clientOf = clients[name].server

    test('after a failover behind one address no call fails, and nothing stays on the old primary', async () => {
      await using managed = await redisProfile('failover')
      await using shop = nodeOn(clientOf(managed.url))
      const { passes } = messaging(shop.node)
      await shop.node.start()
      await passes('before')
      const old = managed.server
      await managed.failOver()
      await passes('after')
      expect(await lock(shop.node, 'invoice', terms).run('42', () => 'ran')).toBe('ran')
      expect(shop.named('backgroundFailed')).toContainEqual(
        expect.objectContaining({ task: 'the connection to Redis' }),
      )
      const ours = async () =>
        String(await sendCommand(old, 'CLIENT LIST')).match(
          /cmd=(eval|blpop|subs|ping)\w*(?=.* flags=[^M])|flags=[Pb] /g,
        )
      await eventually(async () => expect(await ours()).toBeNull())
    })

    test('a process that only reads leaves a demoted primary that no longer replicates', async () => {
      await using managed = await redisProfile('failover')
      await using shop = nodeOn(clientOf(managed.url))
      const records = await shop.node.port('records')
      const old = managed.server
      await managed.failOver()
      await sendCommand(old, 'CONFIG SET masterauth wrong')
      await sendCommand(managed.server, 'CLIENT KILL TYPE replica')
      await using writer = nodeOn(managed.url)
      const write = { space: 'flags', key: 'sale', expected: 'absent', value: 'true' }
      await (await writer.node.port('records')).put(write)
      await eventually(async () => expect(await records.get('flags', 'sale')).toBeDefined())
    })

    test('half-open connections are replaced, with a warning', async () => {
      await using managed = await redisProfile('failover')
      await using shop = nodeOn(clientOf(managed.url))
      const { passes, got } = messaging(shop.node)
      await shop.node.start()
      await passes('before')
      managed.forgetConnections()
      await using sender = nodeOn(managed.url)
      await queue(sender.node, 'orders').send('after')
      await topic(sender.node, 'events').send('after')
      await eventually(() => {
        expect(got).toHaveLength(4)
        expect(shop.named('backgroundRecovered').map(({ task }) => task)).toEqual(
          expect.arrayContaining(['the connection to Redis', 'the pub/sub connection to Redis']),
        )
      })
    })

    test("a blocking command on the user's client delays nothing", async () => {
      await using server = await redisServer()
      const client = clientOf(server.url)
      await client.connect()
      const blocked = client.call ? client.call('BLPOP', 'jobs', 0) : client.blPop('jobs', 0)
      await using shop = nodeOn(client)
      const { passes } = messaging(shop.node)
      await shop.node.start()
      await lock(shop.node, 'invoice', terms).run('42', () => passes('one'))
      await sendCommand(server, 'RPUSH jobs one')
      expect(await blocked).toBeTruthy()
      await client.quit()
    })

    test('key prefixes keep two applications apart, within the keys that their users may touch', async () => {
      await using server = await redisServer()
      await sendCommand(
        server,
        `ACL SETUSER a on >secret resetchannels ${minimalAclRules('test', 'a:').join(' ')} +config|get`,
      )
      await using a = nodeOn(clientOf(server.url.replace('//', '//a:secret@'), { keyPrefix: 'a:' }))
      await using b = nodeOn(`${server.url}?keyPrefix=b:`)
      const [inA, inB] = [messaging(a.node), messaging(b.node)]
      await Promise.all([a.node.start(), b.node.start()])
      await Promise.all([inA.passes('a'), inB.passes('b')])
      await lock(a.node, 'invoice', terms).run('42', () =>
        lock(b.node, 'invoice', terms).run('42', () => {}),
      )
      expect([inA.got.length, inB.got.length]).toEqual([2, 2])
      expect((await sendCommand(server, 'KEYS *')).filter((key) => !/^[ab]:/.test(key))).toEqual([])
      expect([...a.named('serverSettingUnsafe'), ...a.named('backgroundFailed')]).toEqual([])
    })

    test('with INFO and CONFIG renamed, it starts and names what it could not check', async () => {
      await using server = await redisServer({
        settings: { 'rename-command': 'INFO hidden --rename-command CONFIG secret' },
      })
      await using shop = nodeOn(clientOf(server.url))
      const { passes } = messaging(shop.node)
      await shop.node.start()
      await passes('one')
      expect(shop.named('serverSettingUnsafe')).toMatchObject([
        { setting: 'maxmemory-policy, appendonly, appendfsync', found: 'unknown' },
      ])
    })
  })

  describe.concurrent('over a URL', () => {
    test('after FLUSHALL, settings, groups, sessions and schedules are back, and tokens grow', async () => {
      await using server = await redisServer()
      await using shop = nodeOn(server.url)
      const { node } = shop
      const { passes, events, got } = messaging(node, {
        topic: { partitions: 40 },
        group: { start: 'newest' },
      })
      const limited = queue(node, 'limited', { lengthMax: 1 })
      let runs = 0
      schedule(node, 'tick', { cron: '* * * * * *', timeZone: 'UTC', run: () => void runs++ })
      await node.start()
      await passes('before')
      const session = await (await node.port('registry')).openSession({
        ttlMs: 3_000,
        owner: 'test',
      })
      const token = () => lock(node, 'invoice', terms).run('42', (held) => held.token)
      const before = await token()

      await sendCommand(server, 'FLUSHALL')
      await Promise.all(numbers(200).map((key) => events.send(key, { key: String(key) })))
      await eventually(() => expect(new Set(got).size).toBe(202))
      await eventually(() => expect(shop.named('storeEmptied')).toHaveLength(1))
      await eventually(async () =>
        expect(await sendCommand(server, 'HGET {test:queue:limited}:settings lengthMax')).toBe('1'),
      )
      await limited.send('first')
      await expect(limited.send('second')).rejects.toMatchObject({ outcome: 'not-applied' })
      await passes('after')
      expect(await token()).toBeGreaterThan(before)
      await eventually(() => expect(session.lost.aborted).toBe(true))
      const runsBefore = runs
      await eventually(() => expect(runs).toBeGreaterThan(runsBefore))
    })

    test('a restart from an older snapshot is noticed, and newer settings are stored again', async () => {
      await using server = await redisServer({ settings: { appendonly: 'no' } })
      await using first = nodeOn(server.url)
      await first.node.port('queues')
      await sendCommand(server, 'SAVE')
      await first.node.stop()
      await using shop = nodeOn(server.url)
      await queue(shop.node, 'limited', { lengthMax: 1 }).send('lost')
      expect(shop.named('serverSettingUnsafe')).toMatchObject([
        { setting: 'appendonly', found: 'no' },
      ])
      await server.kill()
      await server.restart()
      await eventually(async () => {
        expect(shop.named('storeEmptied')).toHaveLength(1)
        expect(await sendCommand(server, 'HGET {test:queue:limited}:settings lengthMax')).toBe('1')
      })
    })

    test('on a full Redis a new worker starts, takes locks, retries and drains', async () => {
      await using full = await redisProfile('memory-full')
      await using sender = nodeOn(full.url)
      const [orders, events] = [queue(sender.node, 'orders'), topic(sender.node, 'events')]
      const records = await sender.node.port('records')
      await orders.send('due', { delayMs: 1 })
      await orders.send('keyed', { key: 'a' })
      await Promise.all(numbers(20).flatMap((at) => [orders.send(at), events.send(at)]))
      await records.put({ space: 'work', key: 'a', expected: 'absent', value: '1', dueInMs: 0 })
      await full.fill()
      const refused = { code: 'unavailable', outcome: 'not-applied' }
      await expect(orders.send('more')).rejects.toMatchObject(refused)
      await expect(events.send('more')).rejects.toMatchObject(refused)
      await expect(records.add('work', 'a', { by: 1 })).rejects.toMatchObject(refused)

      await using worker = nodeOn(full.url)
      const [seen, done] = [new Set(), []]
      const handle = (body) => {
        if (seen.has(body))
          return lock(worker.node, 'order', terms).run('one', () => void done.push(body))
        seen.add(body)
        throw new Error('the first attempt fails')
      }
      queue(worker.node, 'orders', { lengthMax: 100 }).consume(handle, {
        backoff: { baseMs: 10, capMs: 10 },
        concurrency: 4,
      })
      topic(worker.node, 'events')
        .group('new')
        .consume((body) => void done.push(body), one)
      await worker.node.start()
      await eventually(() => expect(done).toHaveLength(42))
      const [{ version }] = (await records.take('work', { limit: 1, holdMs: 1_000 })).records
      expect(
        await records.put({ space: 'work', key: 'a', expected: version, value: '2' }),
      ).toBeDefined()
      expect(worker.named('backgroundFailed')).toMatchObject([
        { task: 'storing new data in Redis' },
      ])
    })

    test('a user without channels is warned, and topics work by polling', async () => {
      await using server = await redisServer({
        settings: { user: 'app on >secret ~* resetchannels +@all' },
      })
      await using shop = nodeOn(server.url.replace('//', '//app:secret@'))
      const { passes } = messaging(shop.node)
      await shop.node.start()
      await passes('one')
      await (await shop.node.port('cache')).put('prices', 'soap', '1', 1_000)
      expect(shop.named('serverSettingUnsafe')).toMatchObject([
        { found: 'denied pub/sub channels' },
      ])
    })

    test('examine names each problem, and writes nothing', async () => {
      const user = 'app on >secret ~* &* +@all -xadd'
      const settings = {
        user,
        appendonly: 'no',
        maxmemory: '1gb',
        'maxmemory-policy': 'allkeys-lru',
      }
      await using server = await redisServer({ settings })
      expect(await problemsOf(server.url.replace('//', '//app:secret@'))).toMatchObject([
        { setting: 'maxmemory-policy', found: 'allkeys-lru', severity: 'error' },
        { setting: 'appendonly', found: 'no', severity: 'error' },
        { found: 'denied some commands', change: expect.stringContaining('add +xadd to') },
      ])
      expect(await sendCommand(server, 'DBSIZE')).toBe(0)
    })
  })
})
