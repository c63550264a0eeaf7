import dnsPacket from 'dns-packet'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { createMessageSplitter, frameMessage } from '../../../../src/core/runtime/dns/message.ts'
import { resolveName } from '../../../../src/core/runtime/dns/name-resolver.ts'
import type { NameAnswer, RecordsByType } from '../../../../src/core/runtime/network.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { discovery, type Endpoints } from '../../../../src/features/services/discovery/discovery.ts'
import { registration } from '../../../../src/features/services/discovery/registration.ts'
import { dns } from '../../../../src/features/services/dns/dns-endpoints.ts'
import { dnsServer } from '../../../../src/features/services/dns/dns-server.ts'
import { procedure, service } from '../../../../src/features/services/rpc/service.ts'
import { client } from '../../../../src/features/services/service/client.ts'
import { serve } from '../../../../src/features/services/service/serve.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { recordedEvents } from '../../../scenarios/recorded-events.sim.ts'

const server = 'machine:53'
const timeoutMs = 8_000

/** Registers services by address, each in a process of its own, and serves the zone `shop.internal`. */
async function withZone(
  { node, another }: NodeFixture,
  services: Readonly<Record<string, readonly string[]>>,
): Promise<readonly HoldfastNode[]> {
  dnsServer(node, 'shop.internal', { listen: server })
  const owners = Object.entries(services).flatMap(([name, addresses]) =>
    addresses.map((address, index) => {
      const identity = { ...node.runtime.identity, process: `${name}-${index}` }
      const owner = another({ runtime: { ...node.runtime, identity } })
      registration(owner, name, { address })
      return owner
    }),
  )
  await Promise.all([node, ...owners].map((one) => one.start()))
  await sleep(node.runtime.timers, 1_000)
  return owners
}

const stopAll = (nodes: readonly HoldfastNode[]): Promise<unknown> =>
  Promise.all(nodes.map((one) => one.stop()))

const request = <Type extends keyof RecordsByType>(
  { runtime }: HoldfastNode,
  name: string,
  type: Type,
): Promise<NameAnswer<RecordsByType[Type]>> =>
  resolveName(runtime, [server], { name, type, timeoutMs })

/** One question by UDP, as bytes, and what comes back within a second. */
async function raw({ runtime }: HoldfastNode, bytes: Uint8Array): Promise<Uint8Array | undefined> {
  let answer: Uint8Array | undefined
  const socket = await runtime.network.bind('0.0.0.0:0', (datagram) => {
    answer = datagram.bytes
  })
  socket.send(server, bytes)
  await sleep(runtime.timers, 1_000)
  await socket.close()
  return answer
}

/** The types of the package leave out the code. */
const decoded = (bytes: Uint8Array | undefined): dnsPacket.DecodedPacket & { rcode?: string } =>
  dnsPacket.decode(Buffer.from(bytes ?? []))
const question = (name: string, more: object = {}): Uint8Array =>
  dnsPacket.encode({ type: 'query', id: 7, questions: [{ name, type: 'A' }], ...more })

describe('DNS server', () => {
  it(
    'answers for a later version, and with an alias for a host name',
    withNode(async (fixture) => {
      const { node } = fixture
      const owners = await withZone(fixture, {
        'stock@2': ['10.0.0.5:7000'],
        mail: ['mail.shop.test:25'],
      })
      expect((await request(node, 'v2.stock.shop.internal', 'A')).records).toEqual(['10.0.0.5'])
      const { answers } = decoded(await raw(node, question('mail.shop.internal')))
      expect(answers).toMatchObject([{ type: 'CNAME', data: 'mail.shop.test' }])
      await stopAll(owners)
    }),
  )

  it(
    'DS-4: names of the registry are found by address and by service record',
    withNode(async (fixture) => {
      const { node } = fixture
      const owners = await withZone(fixture, {
        inventory: ['10.0.0.5:7000', '10.0.0.6:7001', '[fd00::7]:7002'],
      })
      const four = await request(node, 'inventory.shop.internal', 'A')
      expect(four.records.toSorted()).toEqual(['10.0.0.5', '10.0.0.6'])
      expect(four.ttlMs).toBe(5_000)
      const six = await request(node, 'Inventory.SHOP.internal', 'AAAA')
      expect(six.records).toEqual(['fd00::7'])
      const services = await request(node, '_inventory._tcp.shop.internal', 'SRV')
      expect(services.records.map(({ port }) => port).toSorted()).toEqual([7000, 7001, 7002])
      const [{ target, port } = { target: '', port: 0 }] = services.records
      const { records } = await request(node, target, port === 7002 ? 'AAAA' : 'A')
      expect(records).toEqual([{ 7000: '10.0.0.5', 7001: '10.0.0.6', 7002: 'fd00::7' }[port]])
      await stopAll(owners)
    }),
  )

  it(
    'DS-4: it is authoritative for its zone, and no open resolver',
    withNode(async (fixture) => {
      const { node } = fixture
      const owners = await withZone(fixture, { inventory: ['10.0.0.5:7000'] })
      const own = decoded(await raw(node, question('inventory.shop.internal')))
      expect(own).toMatchObject({ id: 7, flag_aa: true, flag_ra: false, rcode: 'NOERROR' })
      for (const name of ['example.com', 'internal', 'evilshop.internal', '.']) {
        const foreign = decoded(await raw(node, question(name)))
        expect(foreign).toMatchObject({ rcode: 'REFUSED', flag_aa: false, answers: [] })
      }
      const none = decoded(await raw(node, question('payments.shop.internal')))
      expect(none).toMatchObject({ rcode: 'NXDOMAIN', authorities: [{ type: 'SOA' }] })
      // Any address could be given a name here, were only those of services not answered.
      expect(decoded(await raw(node, question('x8-8-8-8.ip.shop.internal'))).rcode).toBe('NXDOMAIN')
      const notify = question('shop.internal', { flags: 4 << 11 })
      expect(decoded(await raw(node, notify)).rcode).toBe('NOTIMP')
      expect(await raw(node, dnsPacket.encode({ type: 'response', id: 7 }))).toBeUndefined()
      await stopAll(owners)
    }),
  )

  it(
    'DS-4: what does not fit is cut, said so, and whole by TCP; the order differs',
    withNode(async (fixture) => {
      const { node } = fixture
      const addresses = Array.from({ length: 60 }, (_, index) => `10.0.0.${index + 1}:80`)
      const owners = await withZone(fixture, { web: addresses })
      const truncated = await raw(node, question('web.shop.internal'))
      expect(truncated?.length).toBeLessThanOrEqual(512)
      expect(decoded(truncated)).toMatchObject({ flag_tc: true })
      expect(decoded(truncated).answers?.length).toBeGreaterThan(10)
      const [one, two] = [
        await request(node, 'web.shop.internal', 'A'),
        await request(node, 'web.shop.internal', 'A'),
      ]
      expect(one.records).toHaveLength(60)
      expect(one.records).not.toEqual(two.records)
      expect(one.records.toSorted()).toEqual(two.records.toSorted())
      await stopAll(owners)
    }),
  )

  it(
    'DS-4: garbage is answered with little or nothing, and hurts nobody',
    withNode(async (fixture) => {
      const { node } = fixture
      const owners = await withZone(fixture, { inventory: ['10.0.0.5:7000'] })
      const { network, timers } = node.runtime
      let largest = 0
      const socket = await network.bind('0.0.0.0:0', ({ bytes }) => {
        largest = Math.max(largest, bytes.length)
      })
      const good = question('inventory.shop.internal')
      const damaged = fc
        .tuple(fc.nat(good.length - 1), fc.uint8Array({ maxLength: 40 }))
        .map(([at, more]) => Uint8Array.of(...good.subarray(0, at), ...more))
      const garbage = fc.oneof(fc.uint8Array({ maxLength: 600 }), damaged)
      for (const bytes of await fc.sample(garbage, { numRuns: 3_000, seed: 5 }))
        socket.send(server, bytes)
      // A name that points at itself.
      const loop = Uint8Array.of(0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0xc0, 12, 0, 1, 0, 1)
      socket.send(server, loop)
      for (const bytes of await fc.sample(garbage, { numRuns: 300, seed: 6 })) {
        const stream = await network.connect(server, { timeoutMs: 1_000 })
        stream.write(bytes)
        stream.write(frameMessage(good))
        stream.end()
      }
      await sleep(timers, 1_000)
      await socket.close()
      expect(largest).toBeLessThanOrEqual(512)
      expect((await request(node, 'inventory.shop.internal', 'A')).records).toEqual(['10.0.0.5'])
      await stopAll(owners)
    }),
  )

  it(
    'many questions on one connection are answered in order; one that is silent is closed',
    withNode(async (fixture) => {
      const { node } = fixture
      const owners = await withZone(fixture, { inventory: ['10.0.0.5:7000'] })
      const { network, timers } = node.runtime
      const stream = await network.connect(server, { timeoutMs: 1_000 })
      const ids: number[] = []
      let isOver = false
      const end = (): void => {
        isOver = true
      }
      const messages = createMessageSplitter()
      stream.receive({
        data: (piece) => ids.push(...messages(piece).map((bytes) => decoded(bytes).id ?? -1)),
        ended: end,
        failed: end,
      })
      for (let id = 1; id <= 20; id++) {
        stream.write(frameMessage(question('inventory.shop.internal', { id })))
      }
      await sleep(timers, 9_000)
      expect(ids).toEqual(Array.from({ length: 20 }, (_, index) => index + 1))
      expect(isOver).toBe(false)
      await sleep(timers, 3_000)
      expect(isOver).toBe(true)
      await stopAll(owners)
    }),
  )
})

describe('endpoints from DNS', () => {
  const listed = (node: HoldfastNode, name: string): string =>
    discovery(node, name, { from: dns(name) })
      .current()
      .map(({ address, weight }) => `${address}*${weight}`)
      .join(' ')
  const follow = (node: HoldfastNode, name: string): Endpoints =>
    discovery(node, name, { from: dns(name) })

  it(
    'DS-3: asks again when the answer runs out; none is believed, silence is not',
    withNode(async ({ node, world }) => {
      const { timers } = node.runtime
      const name = 'stock.shop.internal:7000'
      world.resolves('stock.shop.internal', 'A', { records: ['10.0.0.1'], ttlMs: 10_000 })
      follow(node, name)
      await node.start()
      expect(listed(node, name)).toBe('10.0.0.1:7000*1')
      world.resolves('stock.shop.internal', 'A', { records: ['10.0.0.2'], ttlMs: 10_000 })
      await sleep(timers, 8_000)
      expect(listed(node, name)).toBe('10.0.0.1:7000*1')
      await sleep(timers, 4_000)
      expect(listed(node, name)).toBe('10.0.0.2:7000*1')
      world.resolves('stock.shop.internal', 'A', undefined)
      await sleep(timers, 600_000)
      expect(listed(node, name)).toBe('10.0.0.2:7000*1')
      world.resolves('stock.shop.internal', 'A', { records: [], ttlMs: 1_000 })
      await sleep(timers, 60_000)
      expect(listed(node, name)).toBe('')
      world.resolves('stock.shop.internal', 'AAAA', { records: ['fd00::1'], ttlMs: 1_000 })
      await sleep(timers, 10_000)
      expect(listed(node, name)).toBe('[fd00::1]:7000*1')
    }),
  )

  it(
    'DS-3: of service records the lowest priority counts, by weight',
    withNode(async ({ node, world }) => {
      const record = { target: 'a.shop.internal', port: 1, priority: 1, weight: 30 }
      const records = [
        record,
        { ...record, target: 'b.shop.internal.', port: 2, weight: 60 },
        { ...record, port: 3, weight: 0 },
        { ...record, port: 4, priority: 2 },
      ]
      world.resolves('_stock._tcp.shop.internal', 'SRV', { records, ttlMs: 10_000 })
      follow(node, '_stock._tcp.shop.internal')
      await node.start()
      expect(listed(node, '_stock._tcp.shop.internal')).toBe(
        'a.shop.internal:1*500 b.shop.internal:2*1000 a.shop.internal:3*1',
      )
    }),
  )

  it(
    'DS-3: a call that finds nobody there makes it ask at once',
    withNode(async ({ node, another, world }) => {
      const echo = service('echo', { procedures: { say: procedure<string, string>() } })
      const host = another({ listen: 'machine:7001' })
      serve(host, echo, { say: (text) => text })
      await host.start()
      const record = { target: 'machine', port: 7000, priority: 0, weight: 0 }
      const hour = { ttlMs: 3_600_000 }
      world.resolves('echo.internal', 'SRV', { records: [record], ...hour })
      const endpoints = follow(node, 'echo.internal')
      const caller = client(node, echo, { timeoutMs: 5_000, attemptsMax: 1, endpoints })
      await expect(caller.say('hi')).rejects.toMatchObject({ code: 'unavailable' })
      world.resolves('echo.internal', 'SRV', { records: [{ ...record, port: 7001 }], ...hour })
      await caller.say('hi').catch(() => {})
      await sleep(node.runtime.timers, 2_000)
      expect(await caller.say('hi')).toBe('hi')
      await host.stop()
    }),
  )

  const events = recordedEvents()
  it(
    'warns once of a name without records',
    withNode(
      async ({ node, world }) => {
        world.resolves('stock', 'SRV', { records: [], ttlMs: 1_000 })
        follow(node, 'stock')
        await node.start()
        await sleep(node.runtime.timers, 10_000)
        expect(events.of('nameHasNoRecords')).toMatchObject([{ name: 'stock' }])
      },
      { observe: events.observe },
    ),
  )

  it('a wrong name says what was expected', () => {
    for (const wrong of ['', 'a b', 'a:0', 'a:99999', 'a..b', '-a', 'a:b', 'x'.repeat(64)]) {
      expect(() => dns(wrong)).toThrow('name for dns() is')
    }
  })
})
