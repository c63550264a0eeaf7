import { describe, expect, it, onTestFinished } from 'vitest'
import {
  consensus,
  paxos,
  raft,
  type StateMachineOptions,
  stateMachine,
} from '../../../../src/api/coordination.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { decide } from '../../../../src/features/coordination/consensus/decisions.ts'
import { snapshotBytesMax } from '../../../../src/features/coordination/consensus/protocol.ts'
import { simulatedCertificate } from '../../../../src/testing/simulator/tls/handshake.ts'
import { inVirtualTime, type World, type WorldNodeOptions } from '../../../../src/testing/world.ts'

type State = { left: number; odd?: unknown }
type Command = number | string
type Options = Partial<StateMachineOptions<State, Command, number>>

function apply(state: State, command: Command) {
  if (command === 'map') state.odd = new Map()
  if (command === 'repair') state.odd = undefined
  if (typeof command === 'string') throw new Error('no number')
  if (command > state.left) return refuse('sold out', { left: state.left })
  state.left -= command
  return state.left
}
const probe = { note() {}, chance: (label: string) => label === 'early-snapshots' }
const left = (state: State): number => state.left
const fails = (call: Promise<unknown>, code: string, words = '') =>
  expect(call).rejects.toMatchObject({ code, message: expect.stringContaining(words) })

describe.each([
  ['raft', raft],
  ['paxos', paxos],
] as const)('%s', (kind, protocolOf) => {
  function fixtureOf(world: World, runtime: Runtime, members: string[]) {
    const protocol = protocolOf({ members, folder: '/data' })
    function define(process: string, options: Options = {}, ofNode: WorldNodeOptions = {}) {
      const identity = { ...runtime.identity, incarnation: runtime.random.id('life') }
      const node = world.node({ ...runtime, identity, probe }, { process, ...ofNode })
      const machine = stateMachine(node, 'tickets', {
        protocol,
        initial: { left: 5_000 },
        apply,
        ...options,
      })
      return { ...machine, node, stop: node.stop }
    }
    async function start(...given: Parameters<typeof define>) {
      const member = define(...given)
      await member.node.start()
      return member
    }
    const three = (options?: Options, ofNode?: WorldNodeOptions) =>
      Promise.all([
        start('a', options, ofNode),
        start('b', options, ofNode),
        start('c', options, ofNode),
      ])
    return {
      define,
      start,
      three,
      protocol,
      runtime,
      world,
      pass: (ms: number) => sleep(runtime.timers, ms),
    }
  }
  const group =
    (members: string, body: (fixture: ReturnType<typeof fixtureOf>) => Promise<void>) => () =>
      inVirtualTime((world, runtime) => body(fixtureOf(world, runtime, [...members])))

  it(
    'RF-9, PX-5: an id keeps its answer on all members, also when all come back at other addresses',
    group('abc', async ({ three }) => {
      const before = await three()
      expect(await Promise.all(before.map((one) => one.run(2, { id: 'x' })))).toEqual([
        4_998, 4_998, 4_998,
      ])
      await fails(before[0].run(9_000, { id: 'y' }), 'refused', 'sold out')
      await before[1].run(-9_000)
      await Promise.all(before.map((one) => one.stop()))
      await fails(before[0].run(1), 'closed')
      const [a, b, c] = await three()
      expect(await a.run(2, { id: 'x' })).toBe(4_998)
      await expect(b.run(9_000, { id: 'y' })).rejects.toMatchObject({ details: { left: 4_998 } })
      await fails(c.run(3, { id: 'x' }), 'id-reused')
      await fails(c.run('two'), 'outcome-unknown', 'no number')
      Object.assign(await c.read((state) => state), { left: 0 })
      expect(await c.read(left)).toBe(13_998)
    }),
  )

  it(
    'RF-5: a minority answers eventual reads only',
    group('abc', async ({ three }) => {
      const [a, b, c] = await three()
      await a.run(1)
      await Promise.all([b.stop(), c.stop()])
      await Promise.all([
        fails(a.run(1, { id: 'x' }), 'outcome-unknown'),
        fails(a.read(left), 'unavailable'),
      ])
      await fails(a.run(1, { signal: AbortSignal.abort() }), 'cancelled')
      expect(await a.read(left, { consistency: 'eventual' })).toBe(4_999)
    }),
  )

  it(
    'RF-7, PX-3: a snapshot bounds the log, and brings state and ids to a new member',
    group('a', async ({ start }) => {
      const a = await start('a', { idsMax: 30 })
      for (let id = 1; id <= 50; id++) await a.run(1, { id: `${id}` })
      const sections = await a.node.publications.read()
      expect((sections['state-machine/tickets'] as { entries: number }).entries).toBeLessThan(15)
      const b = await start('b')
      await a.changeMembers(['b'])
      expect(await b.run(1, { id: '21' })).toBe(4_979)
      expect(await b.run(1, { id: '20' })).toBe(4_949)
    }),
  )

  it(
    'a snapshot keeps shared objects, properties that are undefined, and missing prototypes',
    group('a', async ({ start }) => {
      type Odd = { all: State[]; last: State; byName: Record<string, unknown> }
      function apply(state: State, command: Command): number {
        const last = { left: 0, odd: undefined }
        const byName = Object.assign(Object.create(null), { last, state })
        state.odd ??= { all: [last], last, byName }
        const odd = state.odd as Odd
        odd.last.left += Number(command)
        const inherited = odd.byName.constructor === undefined ? 0 : 1_000
        return inherited + 100 * Object.keys(odd.last).length + (odd.all[0]?.left ?? 0)
      }
      const a = await start('a', { apply })
      for (let count = 0; count < 12; count++) await a.run(1)
      await a.stop()
      expect(await (await start('a', { apply })).run(1)).toBe(213)
    }),
  )

  it(
    'RF-6, PX-4: all founders are replaced, and the group goes on changing',
    group('abc', async ({ start, three, pass }) => {
      const founders = await three()
      await founders[0].run(1)
      await fails(founders[1].changeMembers(['x', 'y']), 'unavailable', 'x, y must be running')
      const [d, e] = await Promise.all([start('d'), start('e')])
      await fails(d.run(1), 'unavailable', 'is not a member')
      await founders[1].changeMembers(['d', 'e'])
      await pass(5_000)
      expect(founders.map(({ signal }) => signal.aborted)).toEqual([true, true, true])
      await fails(d.changeMembers(['a', 'd', 'e']), 'invalid-argument', '"a", which was removed')
      const f = await start('f')
      await e.changeMembers(['d', 'e', 'f'])
      expect(await f.run(1)).toBe(4_998)
      await pass(1_000)
      await d.stop()
      expect(await f.run(1, { id: 'x' })).toBe(4_997)
    }),
  )

  it(
    'RF-6, PX-4: a member that has lost its folder has no vote',
    group('abc', async ({ start, three, protocol }) => {
      const [a, b, c] = await three()
      await Promise.all([a, b, c].map((one) => one.run(1)))
      await Promise.all([b.stop(), c.stop()])
      const again = await start('c', { protocol: { ...protocol, folder: '/empty' } })
      await fails(a.read(left), 'unavailable')
      await fails(again.read(left, { consistency: 'eventual' }), 'configuration', 'folder')
    }),
  )

  it(
    'RF-6, PX-4: an only founder that has lost its folder does not begin a second group',
    group('a', async ({ start, protocol }) => {
      const [a, b] = await Promise.all([start('a'), start('b')])
      await fails(b.read(left, { consistency: 'eventual' }), 'unavailable', 'is not a member')
      await a.changeMembers(['a', 'b'])
      await b.run(1)
      await a.stop()
      const wiped = { protocol: { ...protocol, folder: '/empty' } }
      await fails(start('a', wiped), 'configuration', 'folder')
    }),
  )

  it(
    'the order of properties counts neither in a repeated command nor in the first state',
    group('a', async ({ start }) => {
      const apply = (state: State) => Object.keys(state).join() + --state.left
      const a = await start('a', { apply, initial: { odd: 0, left: 9 } })
      expect(await a.run({ y: 1, x: { q: 1, p: 2 } }, { id: 'x' })).toBe('odd,left8')
      await a.stop()
      const reordered = { apply, initial: { left: 9, odd: 0 } }
      const b = await start('a', reordered)
      expect(await b.run(1)).toBe('odd,left7')
      for (let count = 0; count < 12; count++) await b.run(1)
      await b.stop()
      const c = await start('a', reordered)
      expect(await c.run({ x: { q: 1, p: 2 }, y: 1 }, { id: 'x' })).toBe('odd,left8')
      await fails(c.run({ x: { q: 2, p: 1 }, y: 1 }, { id: 'x' }), 'id-reused')
    }),
  )

  it(
    'an async apply is refused, and one that throws says that a repeat is of no use',
    group('a', async ({ start, define }) => {
      expect(() => define('b', { apply: async () => 1 })).toThrow('is async')
      await expect((await start('a')).run('two', { id: 'x' })).rejects.toMatchObject({
        details: { applied: true, failed: true },
      })
    }),
  )

  it(
    'refuses other founders, a second process of one name, and another initial state',
    group('a', async ({ start, define, protocol }) => {
      const a = await start('a')
      await a.run(1)
      const grown = { protocol: { ...protocol, members: ['a', 'b'] } }
      await fails(start('b', grown), 'configuration', 'unlike the process "a"')
      await fails(start('a'), 'configuration', 'is already in use')
      await a.run(1)
      await a.stop()
      await fails(start('a', grown), 'configuration', 'unlike its log')
      await fails(define('a', { initial: { left: 1 } }).read(left), 'configuration', 'initial of')
    }),
  )

  it(
    'a new version writes once it has a majority, and then the old one stops',
    group('abc', async ({ start, pass }) => {
      const [a, b, c] = await Promise.all([start('a', { version: 2 }), start('b'), start('c')])
      await fails(a.run(1), 'unavailable', 'version 2')
      await b.run(1)
      await b.stop()
      await start('b', { version: 2 })
      expect(await a.run(1, { id: 'x' })).toBe(4_998)
      await pass(1_000)
      expect(c.signal.reason).toMatchObject({ code: 'format-too-new' })
    }),
  )

  it(
    'refuses what JSON would change: in a command at once; a state with it is reported, and can be repaired',
    group('a', async ({ start }) => {
      const errors: unknown[] = []
      const observe = [
        { event: (name, { error }) => name === 'consensusStateNotJson' && errors.push(error) },
      ]
      const a = await start('a', {}, { observe })
      await fails(a.run(Number.NaN), 'invalid-argument', 'NaN')
      await fails(a.run('x'.repeat(300_000)), 'invalid-argument', 'size in bytes')
      await fails(a.run('map'), 'outcome-unknown')
      for (let count = 0; count < 12; count++) await a.run(1)
      expect(errors[0]).toContain('holds a Map')
      await a.stop()
      const again = await start('a')
      await fails(again.run('repair'), 'outcome-unknown')
      for (let count = 0; count < 12; count++) await again.run(1)
      expect(await again.read(left)).toBe(4_976)
      const sections = await again.node.publications.read()
      expect((sections['state-machine/tickets'] as { entries: number }).entries).toBeLessThan(15)
    }),
  )

  it(
    'reports a disk that hangs while it starts',
    group('a', async ({ define, world }) => {
      const tasks: unknown[] = []
      const observe = [
        { event: (name, { task }) => name === 'backgroundFailed' && tasks.push(task) },
      ]
      const a = define('a', {}, { observe })
      const resume = world.faults.hangDisk('machine')
      const starting = a.node.start()
      await sleep(a.node.runtime.timers, 15_000)
      expect(tasks).toContain('the disk of the state machine "tickets"')
      resume()
      await starting
    }),
  )

  it(
    'carries the largest command with tls and secrets, and its log needs the secret',
    group('abc', async ({ three, define }) => {
      const tls = simulatedCertificate(['peers.world'])
      const [a] = await three({}, { tls, secrets: ['s'.repeat(32)] })
      await fails(
        a.run('x'.repeat((kind === 'raft' ? 262_144 : 10_240) - 5)),
        'outcome-unknown',
        'no number',
      )
      expect(await a.run(1)).toBe(4_999)
      await a.stop()
      await fails(
        define('a', {}, { tls, secrets: ['t'.repeat(32)] }).read(left),
        'unavailable',
        'secret',
      )
    }),
  )

  it(
    'with secrets alone, the members reach each other',
    group('abc', async ({ three }) => {
      const [a, b] = await three({}, { secrets: ['s'.repeat(32)] })
      expect([await a.run(1), await b.read(left)]).toEqual([4_999, 4_999])
    }),
  )

  it(
    'PX-2: all who propose a key get one of their values',
    group('abc', async ({ define, protocol }) => {
      const tenders = [...'abc'].map((name) => consensus(define(name).node, 'tender', { protocol }))
      for (const key of ['2026-07', '__proto__']) {
        const chosen = await Promise.all(tenders.map((tender, bid) => tender.propose(key, bid)))
        expect(chosen.join('')).toMatch(/^(000|111|222)$/)
        expect(await tenders[0]?.propose(key, 9)).toBe(chosen[0])
      }
    }),
  )
})

it.each([
  ['abc', undefined, 0],
  ['abc', 'majority', 0],
  ['ab', 'never', 'unavailable'],
] as const)('a and b of the founders %s, with bootstrap %s: %s', (members, bootstrap, expected) =>
  inVirtualTime(async (world, runtime) => {
    const protocol = raft({ members: [...members], folder: '/data', bootstrap })
    const nodes = [...'ab'].map((process) => world.node(runtime, { process }))
    const reads = nodes.map((node) =>
      stateMachine(node, 'total', { protocol, initial: 0, apply() {} })
        .read((state) => state, { consistency: 'eventual' })
        .catch(({ code }) => code),
    )
    expect(await Promise.all(reads)).toEqual([expected, expected])
    await Promise.all(nodes.map((node) => node.stop()))
  }),
)

it('long answers are forgotten before their ids, which do not run again', () =>
  inVirtualTime(async (world, runtime) => {
    const machine = stateMachine(world.node(runtime, { process: 'a' }), 'texts', {
      protocol: raft({ members: ['a'], folder: '/data' }),
      initial: { runs: 0 },
      apply: (state, length: number) => `${++state.runs}`.padEnd(length),
    })
    await machine.run(1, { id: 'short' })
    for (const id of 'xyz') await machine.run(3_000_000, { id })
    await expect(machine.run(3_000_000, { id: 'x' })).rejects.toMatchObject({
      code: 'outcome-unknown',
      details: { applied: true },
    })
    expect((await machine.run(3_000_000, { id: 'y' })).trim()).toBe('3')
    expect(await machine.run(1, { id: 'short' })).toBe('1')
    expect(await machine.read(({ runs }) => runs)).toBe(4)
    await machine.stop()
  }))

it('a consensus takes no more than a snapshot can hold, and keeps what it has decided', () => {
  const decisions = { count: 0, size: 0, chosen: {} }
  const value = 'v'.repeat(262_000)
  for (let key = 0; key < 300; key++) decide(decisions, [`:${key}`, value])
  expect(decisions.count).toBe(256)
  expect(decide(decisions, [':299', value])).toBeUndefined()
  expect(decide(decisions, [':0', 'other'])).toBe(value)
})

it('a consensus refuses new keys before they fill the heap, and still knows the old ones', () =>
  inVirtualTime(async (world, runtime) => {
    const node = world.node({ ...runtime, heapLimitBytes: async () => 100_000 }, { process: 'a' })
    const protocol = raft({ members: ['a'], folder: '/data' })
    const winners = consensus<string>(node, 'winners', { protocol })
    const value = 'v'.repeat(4_000)
    for (const key of 'xy') await winners.propose(key, value)
    await fails(winners.propose('z', value), 'limit-exceeded', '--max-old-space-size')
    expect(await winners.propose('x', 'w'.repeat(4_000))).toBe(value)
    await winners.stop()
  }))

it('a consensus on Paxos refuses new keys by the bytes of its snapshot', () => {
  const limits = { ...snapshotBytesMax }
  onTestFinished(() => void Object.assign(snapshotBytesMax, limits))
  Object.assign(snapshotBytesMax, { paxos: 30_000 })
  return inVirtualTime(async (world, runtime) => {
    const node = world.node({ ...runtime, probe }, { process: 'a' })
    const protocol = paxos({ members: ['a'], folder: '/data' })
    const winners = consensus<string>(node, 'winners', { protocol })
    const value = '订'.repeat(500)
    async function fill(): Promise<void> {
      for (let key = 0; key < 30; key++) await winners.propose(`${key}`, value)
    }
    await fails(fill(), 'limit-exceeded', 'snapshot of Paxos')
    expect(await winners.propose('0', 'other')).toBe(value)
    await winners.stop()
  })
})
