/** The client of ZooKeeper on a real one: what the cases of the ports do not reach. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  type Cutter,
  cutter,
  type EngineServer,
  engineSuiteWith,
  zookeeperServer,
} from '../../../src/api/testing/engines.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { type ZookeeperClient, zookeeperClient } from '../../../src/drivers/zookeeper/client.ts'
import { zookeeperLeases } from '../../../src/drivers/zookeeper/leases.ts'
import { createBelow, rootOf } from '../../../src/drivers/zookeeper/names.ts'
import { recordExpiry } from '../../../src/drivers/zookeeper/record-expiry.ts'
import { zookeeperRecords } from '../../../src/drivers/zookeeper/records.ts'
import {
  type ZookeeperSessions,
  zookeeperSessions,
} from '../../../src/drivers/zookeeper/sessions.ts'
import { until } from '../../../src/testing/engines/until.ts'

const engineSuite = engineSuiteWith(describe)
const runtime = nodeRuntime()

engineSuite('zookeeper', 'the client of ZooKeeper', () => {
  const namespace = `client-${runtime.identity.incarnation}`
  const root = rootOf(namespace)
  let server: EngineServer
  let network: Cutter
  beforeAll(async () => {
    server = await zookeeperServer()
    network = await cutter(server.url)
  })
  afterAll(async () => {
    await network.close()
    await server.stop()
    await runtime.close()
  })

  const hostOf = ({ port }: { readonly port: number }): string => `127.0.0.1:${port}`
  function open(sessionMs = 4_000): ZookeeperClient {
    const client = zookeeperClient(runtime, [hostOf(network)], { sessionMs })
    onTestFinished(client.close)
    return client
  }
  function sessionsOf(own: Runtime, through: { readonly port: number }): ZookeeperSessions {
    const place = { runtime: own, namespace, servers: [hostOf(through)], credentials: {} }
    const sessions = zookeeperSessions(place)
    onTestFinished(sessions.close)
    return sessions
  }

  it('a request that cannot be encoded is invalid, and those queued with it succeed', async () => {
    const client = open()
    const unencodable = () => client.change({ delete: `${root}/none`, version: 2 ** 31 })
    // The first round is queued until the handshake, and the second is sent at once.
    for (let round = 0; round < 2; round += 1) {
      const calls = [client.exists('/'), unencodable(), client.exists('/')]
      expect(await Promise.allSettled(calls)).toMatchObject([
        { status: 'fulfilled' },
        { reason: { outcome: 'invalid', cause: expect.any(RangeError) } },
        { status: 'fulfilled' },
      ])
    }
  }, 10_000)

  it('a session goes on over lost connections, with its nodes and its watches', async () => {
    const [client, other] = [open(), open()]
    const path = `${root}/here`
    await createBelow(client, { create: path, value: '1', kind: 'ephemeral' })
    const { sessionId } = client
    let reported = 0
    const changed = (): void => {
      reported += 1
    }
    await other.get(path, changed)
    await other.exists(`${root}/later`, changed)
    await other.children(root, changed)
    for (let round = 0; round < 3; round += 1) {
      network.reset()
      await until('both are back', 5_000, async () => {
        return (await client.exists(path)) && (await other.exists(path))
      })
    }
    expect(client.sessionId).toBe(sessionId)
    expect(reported).toBe(0)
    network.cut()
    await sleep(runtime.timers, 50)
    network.heal()
    await client.change({ set: path, value: '2', version: 0 })
    await client.change({ create: `${root}/later`, value: '' })
    await until('all three watches told', 5_000, () => reported === 3)
  })

  it('LZ-3: a session that no server hears is over by its own clock, and its nodes vanish', async () => {
    const client = open(1_000)
    const path = `${root}/mortal`
    await createBelow(client, { create: path, value: '', kind: 'ephemeral' })
    network.hold('both')
    const observer = zookeeperClient(runtime, [hostOf(server)], { sessionMs: 4_000 })
    onTestFinished(observer.close)
    await until('its owner knows', 5_000, () => client.lost.aborted)
    expect(await observer.exists(path)).toBeDefined()
    await until('it has vanished', 5_000, async () => !(await observer.exists(path)))
    network.heal()
    await expect(client.exists(path)).rejects.toMatchObject({ outcome: 'not-applied' })
  })

  it('LZ-7: an attempt whose answer was lost leaves no node when it is withdrawn', async () => {
    const leases = zookeeperLeases(sessionsOf(runtime, network), namespace)
    const others = zookeeperLeases(sessionsOf(runtime, server), namespace)
    const request = (name: string) => {
      return { name, ttlMs: 3_000, attemptId: runtime.random.id('test') }
    }
    expect((await leases.acquire(request('warm'))).lease).toBeDefined()
    const lost = request('lost')
    network.hold('replies')
    const heard = leases.acquire(lost).catch(outcomeOf)
    await until('the server has done it', 5_000, async () => (await others.read('lost')).length > 0)
    network.reset()
    network.heal()
    expect(await heard).toBe('unknown')
    await until('it is withdrawn', 10_000, async () => {
      await leases.withdraw('lost', lost.attemptId)
      return true
    })
    expect(await others.read('lost')).toEqual([])
  })

  it('records that have ended are deleted an hour later, and no others', async () => {
    const sessions = sessionsOf(runtime, server)
    const records = zookeeperRecords(sessions, { namespace, runtime })
    const put = (key: string, expiresInMs?: number) =>
      records.put({
        space: 'a',
        key,
        value: '1',
        expected: 'absent',
        ...(expiresInMs !== undefined && { expiresInMs }),
      })
    await put('lasting')
    await put('long', 86_400_000)
    await put('short', 1_000)
    const expected = await put('deleted')
    await records.put({ space: 'a', key: 'deleted', expected: expected ?? 0n, expiresInMs: 0 })
    await records.add('a', 'sum', { by: 1, id: 'once', retainMs: 1_000 })
    const client = sessions.main()
    const later = { ...runtime.clock, wallMs: () => Date.now() + 3 * 3_600_000 }
    expect(await recordExpiry(root, runtime.clock).sweep(client)).toBe(0)
    expect(await recordExpiry(root, later).sweep(client)).toBe(3)
    expect((await client.children(`${root}/records/a`))?.toSorted()).toEqual([
      'lasting',
      'long',
      'sum',
    ])
    expect(await client.children(`${root}/additions`)).toEqual([])
  })
})
