import { expect, it } from 'vitest'
import { distributedSnapshot, leased, membership } from '../../../src/api/coordination.ts'
import { cache, gossip, keyspace, pnCounter } from '../../../src/api/data.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'

/** Nodes in one process, whose events are collected as `PROCESS EVENT`. */
const withPeers = (body) => () =>
  inVirtualTime(async (world, runtime) => {
    const [events, nodes] = [[], []]
    function named(process: string, changed: Partial<Runtime> = {}) {
      const observe = [{ event: (name) => void events.push(`${process} ${name}`) }]
      const identity = { ...runtime.identity, incarnation: runtime.random.id('life') }
      nodes.push(world.node({ ...runtime, identity, ...changed }, { process, observe }))
      return nodes.at(-1)
    }
    await body({ named, events, runtime, pass: (ms) => sleep(runtime.timers, ms) })
    await Promise.all(nodes.map((node) => node.stop()))
  })

const firewalled = ({ network }: Runtime, isBlocked: () => boolean) => ({
  ...network,
  async bind(address, receive) {
    return network.bind(address, (datagram) => void (isBlocked() || receive(datagram)))
  },
})

it.each(['a', 'ab'])('gossip converges over TCP while %s get no datagrams, and says so', (deaf) =>
  withPeers(async ({ named, events, runtime, pass }) => {
    let isBlocked = true
    const nodes = [...'ab'].map((name) =>
      named(name, { network: firewalled(runtime, () => isBlocked && deaf.includes(name)) }),
    )
    const counters = nodes.map((node) => gossip(node, 'visits', { state: pnCounter() }).state)
    await Promise.all(nodes.map((node) => node.start()))
    for (const counter of counters) counter.add(1)
    await pass(5_000)
    expect(counters.map((counter) => counter.value())).toEqual([2, 2])
    expect(events).toContain('a peerDatagramsBlocked')
    isBlocked = false
    await pass(2_000)
    expect(events).toContain('a peerDatagramsRestored')
  })(),
)

it(
  'a peer that stays registered and cannot be reached at all is reported',
  withPeers(async ({ named, events, runtime, pass }) => {
    const connect = (address, how) =>
      address.startsWith('store')
        ? runtime.network.connect(address, how)
        : Promise.reject(new UnavailableError('filtered'))
    const network = { ...firewalled(runtime, () => true), connect }
    const nodes = [named('a', { network }), named('b', { network })]
    for (const node of nodes) gossip(node, 'visits', { state: pnCounter(), everyMs: 1_000 })
    await Promise.all(nodes.map((node) => node.start()))
    await pass(20_000)
    expect(events).toContain('a peerNotResponding')
  }),
)

it(
  'a keyspace reports a wrong clock, and a member that cannot be filled',
  withPeers(async ({ named, events, runtime, pass }) => {
    const options = { members: ['a', 'b', 'c'], copies: 3, consistency: 'eventual' }
    const define = (node, folder = '/data') => keyspace(node, 'keys', { ...options, folder })
    const clock = { ...runtime.clock, wallMs: () => runtime.clock.wallMs() + 86_400_000 }
    const nodes = [named('a'), named('b', { clock }), named('c')]
    const [a] = nodes.map((node) => define(node))
    for (const node of nodes) await node.start()
    await a.set('key', 1)
    await pass(2_000)
    expect(events.filter((event) => /copy/.test(event)).sort()).toEqual([
      'a copyClockAhead',
      'c copyClockAhead',
    ])
    await Promise.all([nodes[1].stop(), nodes[2].stop()])
    const successor = named('c')
    define(successor, '/empty')
    await successor.start()
    expect(events).toContain('c copyNotReady')
  }),
)

it(
  'a MESI cache that stops writes back and hands over more than its send buffer holds',
  withPeers(async ({ named }) => {
    const define = (node) => cache(node, 'pages', { freshMs: 600_000, coherence: 'mesi' })
    const first = named('a')
    const directory = define(first)
    await directory.set('first', '')
    const node = named('b')
    const writer = define(node)
    for (let key = 0; key < 40; key++) await writer.set(`${key}`, 'x'.repeat(500_000))
    await node.stop()
    const successor = define(named('c'))
    await successor.get('first')
    await first.stop()
    for (const key of ['0', '39']) expect(await successor.get(key)).toHaveLength(500_000)
  }),
)

it(
  'a slash in the name of a group or of a process merges no memberships',
  withPeers(async ({ named, pass }) => {
    const groups = []
    for (const [process, name] of [
      ['north/a', 'tills'],
      ['b', 'tills/north'],
    ]) {
      const node = named(process)
      groups.push(membership(node, name, { detector: leased({ ttlMs: 10_000 }) }))
      await node.start()
      await groups.at(-1).join()
    }
    await pass(2_000)
    const listed = groups.map((group) => group.current().map(({ process }) => process))
    expect(listed).toEqual([['north/a'], ['b']])
  }),
)

it(
  'a cut survives JSON, a state that would not is refused, and dropped messages are reported',
  withPeers(async ({ named, events }) => {
    const states = { a: 1, b: 2 }
    const nodes = [named('a'), named('b')]
    const [a] = [...'ab'].map((name, index) =>
      distributedSnapshot(nodes[index], 'money', {
        members: ['a', 'b'],
        record: () => states[name],
        receive() {},
        restore: (state) => Object.assign(states, { [name]: state }),
      }),
    )
    await Promise.all(nodes.map((node) => node.start()))
    const saved = JSON.stringify(await a.take({ timeoutMs: 5_000 }))
    states.b = { stock: new Map([['soap', 3]]) }
    const rich = await a.take({ timeoutMs: 5_000 })
    expect(rich.states.get('b')).toEqual(states.b)
    expect(() => JSON.stringify(rich)).toThrow('a Map')
    states.b = { stock: new WeakMap() }
    await expect(a.take({ timeoutMs: 1_000 })).rejects.toMatchObject({ outcome: 'not-applied' })
    expect(events).toContain('b snapshotCallbackFailed')
    await a.restore(JSON.parse(saved))
    expect(states).toEqual({ a: 1, b: 2 })
    await nodes[1].stop()
    a.send('b', 30)
    await a.stop()
    expect(events).toContain('a snapshotMessagesDropped')
  }),
)
