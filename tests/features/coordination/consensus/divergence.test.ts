/**
 * State machines whose `apply` changes or differs between members, and their backups.
 */
import { describe, expect, it } from 'vitest'
import {
  paxos,
  raft,
  type StateMachineOptions,
  stateMachine,
} from '../../../../src/api/coordination.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { Replica } from '../../../../src/features/coordination/consensus/member/replica.ts'
import { inVirtualTime, type World } from '../../../../src/testing/world.ts'

type State = { balance: number; padding?: string }
type Options = Partial<StateMachineOptions<State, number, unknown>>

const charging = (fee: number) => (state: State, amount: number) => (state.balance -= amount + fee)
const silently = (fee: number) => (state: State, amount: number) =>
  void charging(fee)(state, amount)
const balance = (state: State): number => state.balance
const eventual = { consistency: 'eventual' } as const
const probe = { note() {}, chance: (label: string) => label === 'early-snapshots' }
const fails = (call: Promise<unknown>, code: string, words = '') =>
  expect(call).rejects.toMatchObject({ code, message: expect.stringContaining(words) })

describe.each([
  ['raft', raft],
  ['paxos', paxos],
] as const)('%s', (_, protocolOf) => {
  function fixtureOf(world: World, runtime: Runtime, members: string[]) {
    function define(process: string, options: Options = {}, own: Partial<Runtime> = {}) {
      const identity = { ...runtime.identity, incarnation: runtime.random.id('life') }
      const node = world.node({ ...runtime, identity, probe, ...own }, { process })
      const machine = stateMachine<State, number, unknown>(node, 'account', {
        protocol: protocolOf({ members, folder: '/data' }),
        initial: { balance: 1_000 },
        apply: charging(0),
        ...options,
      })
      return { ...machine, node, stop: node.stop }
    }
    async function start(...given: Parameters<typeof define>) {
      const member = define(...given)
      await member.node.start()
      return member
    }
    const three = (options: Options = {}, ofC = options) =>
      Promise.all([start('a', options), start('b', options), start('c', ofC)])
    return { define, start, three, runtime, pass: (ms: number) => sleep(runtime.timers, ms) }
  }
  const group =
    (members: string, body: (fixture: ReturnType<typeof fixtureOf>) => Promise<void>) => () =>
      inVirtualTime((world, runtime) => body(fixtureOf(world, runtime, [...members])))

  it.each([
    ['other results', charging, ''],
    ['no results', silently, ''],
    ['no results and a large state', silently, 'x'.repeat(100_000)],
  ])(
    'a replay with a changed apply and %s stops, and leaves the log intact',
    (_, applyOf, padding) =>
      group('a', async ({ start, define }) => {
        const initial = { balance: 1_000, padding }
        const first = await start('a', { initial, apply: applyOf(0) })
        for (let count = 0; count < 13; count++) await first.run(10)
        await first.stop()
        const changed = define('a', { initial, version: 2, apply: applyOf(5) })
        await fails(changed.read(balance), 'configuration', 'has changed')
        await fails(changed.read(balance, eventual), 'configuration', 'has changed')
        await changed.stop()
        const versioned = await start('a', {
          initial,
          version: 2,
          apply: (state, amount, { version }) => applyOf(version < 2 ? 0 : 5)(state, amount),
        })
        expect(await versioned.read(balance)).toBe(870)
        await versioned.run(10)
        expect(await versioned.read(balance)).toBe(855)
      })(),
  )

  it.each([
    ['its own command', 2, charging],
    ['its own command without a result', 2, silently],
    ["another member's command", 0, charging],
  ] as const)(
    'a member that diverges on %s stops alone, and recovers with the right code',
    (_, proposer, applyOf) =>
      group('abc', async ({ three, start, pass }) => {
        const members = await three({ apply: applyOf(0) }, { apply: applyOf(5) })
        const [a, b, c] = members
        const call = members[proposer].run(10, { id: 'x' })
        await (proposer === 2 ? fails(call, 'outcome-unknown', 'has diverged') : call)
        await pass(3_000)
        expect(c.signal.reason.message).toContain('differ from those of a, b')
        await b.run(10, { id: 'x' })
        expect(await a.read(balance)).toBe(990)
        await c.stop()
        expect(await (await start('c', { apply: applyOf(0) })).read(balance)).toBe(990)
      })(),
  )

  it(
    'a constant that apply puts into the state again after a snapshot is no difference',
    group('abc', async ({ three, start, pass }) => {
      const none = Object.freeze([])
      const apply = (state: State, key: number) => void Object.assign(state, { [key]: none })
      const [a, b, c] = await three({ apply })
      for (let key = 0; key < 13; key++) await a.run(key)
      await c.stop()
      const restarted = await start('c', { apply })
      await restarted.run(13)
      await pass(3_000)
      await Promise.all([a.stop(), b.stop(), restarted.stop()])
      for (const member of await three({ apply })) expect(await member.read(balance)).toBe(1_000)
    }),
  )

  it(
    'a backup with shared objects is refused if its properties were reordered',
    group('a', async ({ start, define }) => {
      const apply = (state: State) => void Object.assign(state, { same: state, absent: undefined })
      const first = await start('a', { apply })
      await first.run(1)
      const restore = JSON.parse(JSON.stringify(await first.backup()))
      await first.stop()
      const sorted = { ...restore, state: Object.fromEntries(Object.entries(restore.state).sort()) }
      expect(() => define('b', { restore: sorted })).toThrow('reordered')
      const protocol = protocolOf({ members: ['a'], folder: '/new' })
      expect(await (await start('a', { apply, restore, protocol })).read(balance)).toBe(1_000)
    }),
  )

  it(
    'two members that differ serve nothing, until the third decides',
    group('abc', async ({ three, start, pass }) => {
      const [a, b, c] = await three({}, { apply: charging(5) })
      await Promise.all([a, b, c].map((one) => one.read(balance)))
      await b.stop()
      await fails(a.run(10, { id: 'x' }), 'outcome-unknown')
      await fails(c.read(balance), 'unavailable', 'no majority agrees')
      expect([a.signal.aborted, c.signal.aborted]).toEqual([false, false])
      await start('b')
      await pass(5_000)
      expect(await a.run(10, { id: 'x' })).toBe(990)
      expect(c.signal.aborted).toBe(true)
    }),
  )

  it(
    'the backup of a lone survivor starts a new group, with its ids',
    group('abc', async ({ three, start, define, pass }) => {
      const [a, b, c] = await three({ version: 2 })
      await a.run(10, { id: 'x' })
      const linearizable = await b.backup()
      await pass(2_000)
      await Promise.all([a.stop(), b.stop(), c.stop()])
      const survivor = await start('c', { version: 2 })
      await fails(survivor.backup(), 'unavailable')
      const restore = JSON.parse(JSON.stringify(await survivor.backup(eventual)))
      expect(restore).toEqual(linearizable)
      await survivor.stop()

      expect(() => define('d', { restore })).toThrow('has version 2')
      expect(() => define('d', { restore: restore.state })).toThrow('is no backup')
      const stale = define('c', { version: 2, restore })
      await fails(stale.read(balance), 'configuration', 'empty folders')
      await stale.stop()
      const protocol = protocolOf({ members: [...'abc'], folder: '/new' })
      const options = { version: 2, restore, protocol }
      const restored = await three(options)
      expect(await restored[0].read(balance)).toBe(990)
      expect([await restored[1].run(10, { id: 'x' }), await restored[2].run(1)]).toEqual([990, 989])
      await Promise.all(restored.map((one) => one.stop()))
      expect(await (await three(options))[0].read(balance)).toBe(989)
    }),
  )

  it(
    'electionMs sets how long a group waits for a leader',
    group('abc', async ({ three, pass }) => {
      const settings = { members: [...'abc'], folder: '/data', timeoutMs: 200_000 }
      expect(() => protocolOf({ ...settings, electionMs: 99 })).toThrow('electionMs')
      const [a] = await three({ protocol: protocolOf({ ...settings, electionMs: 20_000 }) })
      const call = a.run(10)
      expect(await Promise.race([call, pass(10_000)])).toBeUndefined()
      expect(await call).toBe(990)
    }),
  )

  it.each([...'abc'])('the others go on while the disk of %s hangs, and it can stop', (hung) =>
    group('abc', async ({ start, runtime, pass }) => {
      let isHanging = false
      const unlessHanging = <Result>(work: () => Promise<Result>): Promise<Result> =>
        isHanging ? new Promise(() => {}) : work()
      const disk: Runtime['disk'] = {
        ...runtime.disk,
        remove: (path) => unlessHanging(() => runtime.disk.remove(path)),
        async open(path, mode) {
          const file = await runtime.disk.open(path, mode)
          return { ...file, writeAt: (at, bytes) => unlessHanging(() => file.writeAt(at, bytes)) }
        },
      }
      const [healthy = '', other = ''] = [...'abc'].filter((name) => name !== hung)
      const [stuck, one] = await Promise.all([
        start(hung, {}, { disk }),
        start(healthy),
        start(other),
      ])
      await one.run(10)
      isHanging = true
      expect(await one.run(10, { id: 'x' })).toBe(980)
      await pass(5_000)
      await stuck.stop()
      expect(await one.read(balance)).toBe(980)
    })(),
  )
})

it('a member that starts from a snapshot without a digest matches the others, and restarts theirs', () =>
  inVirtualTime(async (world, runtime) => {
    const node = world.node(runtime, { process: 'a' })
    const protocol = raft({ members: ['a'] })
    const names = { kind: 'state-machine', name: 'account', subject: 'it' }
    const definition = { ...names, protocol, version: 1, idsMax: 9, initial: '{"balance":9}' }
    const replicaOf = (isVerified: boolean) =>
      new Replica(node, { ...definition, apply: charging(0), isVerified }, [])
    // Without verification, a replica writes the formats of release 0.4.
    const [old, current, restored] = [replicaOf(false), replicaOf(true), replicaOf(true)]
    const first = old.encodeEntry('first', ['[1]'])
    for (const replica of [old, current]) replica.apply(first)
    restored.restore(old.snapshot())
    expect(restored.digests.latest()).toEqual([{ ...current.digests.at(1), results: undefined }])
    const second = restored.encodeEntry('second', ['[2]'])
    for (const replica of [old, current, restored]) replica.apply(second)
    expect(restored.digests.at(2)).toEqual(current.digests.at(2))
    expect(restored.digests.at(2)?.results).toBeDefined()
  }))

it('members whose refusals differ in length agree, also on a repeat that one of them has forgotten', () =>
  inVirtualTime(async (world, runtime) => {
    const node = world.node(runtime, { process: 'a' })
    const names = { kind: 'state-machine', name: 'account', subject: 'it', initial: '{}' }
    const protocol = raft({ members: ['a'] })
    const definition = { ...names, protocol, version: 1, idsMax: 9, isVerified: true }
    const replicaOf = (reason: string) =>
      new Replica(node, { ...definition, apply: () => refuse(reason) }, [])
    const [terse, wordy] = [replicaOf('no'), replicaOf('o'.repeat(5_000_000))]
    for (const id of 'xyx') {
      const entry = terse.encodeEntry(id, [`[1,"${id}"]`])
      for (const replica of [terse, wordy]) replica.apply(entry)
    }
    expect(wordy.digests.at(3)).toEqual(terse.digests.at(3))
  }))

it('large commands leave the Raft log long before there are 1,000 of them', () =>
  inVirtualTime(async (world, runtime) => {
    const node = world.node(
      { ...runtime, probe: { ...probe, chance: () => false } },
      { process: 'a' },
    )
    const machine = stateMachine(node, 'texts', {
      protocol: raft({ members: ['a'], folder: '/data' }),
      initial: {},
      apply: (_, text: string) => text.length,
    })
    for (let count = 0; count < 72; count++) await machine.run('x'.repeat(262_000))
    const sections = await node.publications.read()
    expect((sections['state-machine/texts'] as { entries: number }).entries).toBeLessThan(30)
    await node.stop()
  }))
