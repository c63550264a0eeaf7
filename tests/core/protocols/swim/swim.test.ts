import { expect, it } from 'vitest'
import type { MemberState } from '../../../../src/core/protocols/failure-detection/types.ts'
import { Rumors } from '../../../../src/core/protocols/gossip/rumors.ts'
import { Suspicion } from '../../../../src/core/protocols/swim/dissemination.ts'
import {
  overrides,
  type SwimMessage,
  type Update,
} from '../../../../src/core/protocols/swim/message.ts'
import { Swim } from '../../../../src/core/protocols/swim/swim.ts'
import {
  periodMs,
  type SwimNetwork,
  swimExperiment,
  swimGroup,
} from '../../../scenarios/gossip/experiments.sim.ts'

const update = (state: MemberState, incarnation: number, name = 'm1'): Update => [
  name,
  incarnation,
  state,
  name,
  null,
  '',
]
const rumor = (...updates: Update[]): SwimMessage => ({
  kind: 'gossip',
  sender: 'x',
  id: 0,
  target: '',
  stream: false,
  updates,
})
const belief = (network: SwimNetwork, name: string, about: string) =>
  network
    .machine(name)
    .view()
    .members.find(({ process }) => process === about)

function join(network: SwimNetwork, process: string, address: string, incarnation = 0): void {
  const { nowMs, random } = network
  const machine = new Swim(nowMs, { process, address, incarnation, everyMs: periodMs, random })
  machine.announce(nowMs, address)
  machine.seeds(nowMs, ['m0'])
  network.start(address, machine)
}

it('SM-1: each cycle probes every member once, in a new order, with new ids', () => {
  const network = swimGroup(9)
  const pings: SwimMessage[] = []
  network.received = (_, message) =>
    message.sender === 'm0' && message.kind === 'ping' && pings.push(message)
  network.pass(17 * periodMs)
  const cycles = [0, 8].map((from) => pings.slice(from, from + 8).map(({ target }) => target))
  expect(cycles.map((cycle) => new Set(cycle).size)).toEqual([8, 8])
  expect(cycles[0]).not.toEqual(cycles[1])
  expect(new Set(pings.map(({ id }) => id)).size).toBe(pings.length)
})

it.each<[string, SwimNetwork['passes']]>([
  ['relays bridge a broken link', (from, to) => from + to !== 'm0m1'],
  ['TCP bridges a network that drops all UDP', (_from, _to, { stream }) => stream],
])('SM-1: %s', (_, passes) => {
  const network = swimGroup(4)
  const changes: unknown[] = []
  network.passes = passes
  network.event = (_name, event) => event.kind === 'changed' && changes.push(event)
  network.pass(20 * periodMs)
  expect(changes).toEqual([])
})

it('SM-2: precedence at a lower, the same and a higher incarnation', () => {
  const states = ['alive', 'suspect', 'dead', 'left'] as const
  const table = (incarnation: number) =>
    states.map((heard) =>
      states.filter((known) => overrides(update(heard, incarnation), update(known, 1))),
    )
  expect(table(0)).toEqual([[], [], [], []])
  expect(table(1)).toEqual([[], ['alive'], ['alive', 'suspect'], ['alive', 'suspect', 'dead']])
  expect(table(2)).toEqual([states, states, states, states])
})

it('SM-2, SM-3: the timeout grows with log n, and shrinks with independent confirmations only', () => {
  const suspicion = new Suspicion(0, 1_000, 1_000)
  const ends = [...'aabbcd'].map((accuser) => {
    suspicion.confirm(accuser)
    return Math.round(suspicion.endMs / 1_000)
  })
  expect(ends).toEqual([72, 72, 34, 34, 12, 12])
  expect(new Suspicion(0, 1_000, 10).minMs).toBe(4_000)
})

it('SM-3: missing nacks and pauses lower the local health, a dead target does not', () => {
  const network = swimGroup(6)
  const health = () => network.machine('m0').view().health
  network.passes = (_, to, { kind, target }) => to !== 'm5' || kind !== 'ping' || target !== 'm5'
  expect(network.until(() => health() > 0, 10, 100)).toBe(false)
  network.pause('m0', 2 * periodMs)
  network.pass(2 * periodMs + 1)
  expect(health()).toBe(1)
  network.passes = (_, to) => to !== 'm0'
  expect(network.until(() => health() >= 4, periodMs, 30)).toBe(true)
  network.passes = () => true
  expect(network.until(() => health() === 0, periodMs, 80)).toBe(true)
})

it('SM-4: fresh news goes first, and each is sent 4·⌈log n⌉ times', () => {
  const rumors = new Rumors<string>(10)
  rumors.add('a', 'a', 10)
  const send = (length: number) => Array.from({ length }, () => rumors.take(10, 99).join()).join('')
  expect(send(3)).toBe('aaa')
  rumors.add('b', 'b', 10)
  expect(send(3)).toBe('bbb')
  expect([...send(99)].sort().join('')).toBe('aaaaabbbbb')
})

it('SM-4: datagrams fit into a packet, and push-pull brings what all rumors have missed', () => {
  const network = swimGroup(12)
  let bytesMax = 0
  network.passes = (_from, _to, message) => {
    if (!message.stream)
      bytesMax = Math.max(bytesMax, new TextEncoder().encode(JSON.stringify(message)).length)
    return true
  }
  for (const name of network.stations.keys())
    network.run(name, (one, nowMs) => one.announce(nowMs, '"港"'.repeat(9)))
  network.pass(5 * periodMs)
  expect(bytesMax).toSatisfy((bytes: number) => bytes > 500 && bytes <= 800)

  const large = 'x'.repeat(4_000)
  network.passes = (_, to, { kind }) => to !== 'm0' || kind !== 'gossip'
  network.run('m1', (one, nowMs) => one.announce(nowMs, large))
  network.pass(35 * periodMs)
  expect(belief(network, 'm0', 'm1')?.metadata).toBe(large)
})

it('SM-5: leaving is no failure, and the heir of an address does not answer for the dead', () => {
  const network = swimGroup(5)
  network.run('m1', (one, nowMs) => one.leave(nowMs))
  join(network, 'heir', 'm2')
  network.pass(30 * periodMs)
  expect(['m1', 'm2', 'heir'].map((name) => belief(network, 'm0', name)?.state)).toEqual([
    'left',
    'dead',
    'alive',
  ])
})

it('SM-5: of two with one name the later counts, and the earlier gets it back after its death', () => {
  const network = swimGroup(3)
  const events: string[] = []
  network.event = (name, { kind }) => kind === 'nameTaken' && events.push(name)
  join(network, 'm1', 'elsewhere', 50)
  network.pass(20 * periodMs)
  expect(events).toEqual(['m1'])
  expect(belief(network, 'm0', 'm1')).toMatchObject({ incarnation: 51, metadata: 'elsewhere' })
  network.crash('elsewhere')
  network.pass(20 * periodMs)
  expect(belief(network, 'm0', 'm1')).toMatchObject({ state: 'alive', metadata: null })
})

it.each([{ lossShare: 0.1 }, { faulty: 'starved' }, { faulty: 'deaf' }] as const)(
  'SM-6: with %o, crashes are found, no healthy member dies, and there is no storm',
  (conditions) => {
    const { falseDeaths, messages, removed } = swimExperiment(20, 40, 2, conditions)
    expect(falseDeaths).toBe(0)
    expect(messages).toBeLessThan(4.5)
    expect(Math.max(...removed)).toBeLessThan(15)
  },
)

it('SM-7: two halves that hold each other dead reunite without seeds, and nobody dies of it', () => {
  const network = swimGroup(10)
  const allSee = (count: number, state: MemberState) => () =>
    [...network.stations.values()].every(
      ({ machine }) => machine.view().members.filter((one) => one.state === state).length === count,
    )
  network.passes = (from, to) => from < 'm5' === to < 'm5'
  expect(network.until(allSee(5, 'dead'), 10 * periodMs, 20)).toBe(true)
  const deaths: unknown[] = []
  network.event = (_, event) =>
    event.kind === 'changed' && event.member.state === 'dead' && deaths.push(event)
  network.passes = () => true
  expect(network.until(allSee(10, 'alive'), periodMs, 40)).toBe(true)
  expect(deaths).toEqual([])
})

it('SM-8: a message of a later release is read as far as it is known, a malformed one not at all', () => {
  const machine = swimGroup(1).machine('m0')
  const later =
    '{"kind":"new","more":1,"sender":"x","id":0,"target":"","stream":false,"updates":[["x",7,"alive","h:1","{}",""]]}'
  machine.receive(0, 'h:1', JSON.parse(later))
  expect(() => machine.receive(0, 'x', rumor(update('alive', 1), update('alive', -1)))).toThrow(
    'SWIM',
  )
  expect(machine.view().members.slice(1)).toEqual([
    { process: 'x', incarnation: 7, state: 'alive', metadata: '{}' },
  ])
})

it('a full list takes a new member only in the place of one that is gone', () => {
  const members = Array.from({ length: 10_000 }, (_, index) => update('alive', 0, `m${index}`))
  const machine = new Swim(0, { process: 'a', everyMs: 100, random: () => 0.5, members })
  machine.receive(
    0,
    'x',
    rumor(update('alive', 0, 'early'), update('left', 0), update('alive', 0, 'late')),
  )
  const names = machine.view().members.map(({ process }) => process)
  expect([names.length, ...names.slice(-2)]).toEqual([10_001, 'm9999', 'late'])
})
