import { describe, expect, it } from 'vitest'
import { LimitExceededError } from '../../../../src/core/errors/errors.ts'
import {
  type Command,
  type CommandReply,
  decodeReply,
  encodeCommand,
  unwrapReply,
} from '../../../../src/drivers/cluster/state-machine/command.ts'
import {
  type ClusterMachine,
  clusterMachine,
} from '../../../../src/drivers/cluster/state-machine/state-machine.ts'
import { numbers } from '../../../scenarios/cluster/seeded-random.sim.ts'

interface Fixture {
  readonly machine: ClusterMachine
  nowMs: number
  term: number
  /** Applies with the stamp of the present leader. */
  ask(call: string, values: readonly unknown[], more?: Partial<Command>): CommandReply
  lead(term: number): void
}

function fixture(machine: ClusterMachine = clusterMachine(), index = 0): Fixture {
  let applied = index
  const apply = (command: Command): CommandReply => {
    applied += 1
    return decodeReply(machine.apply(applied, encodeCommand(command)))
  }
  const self: Fixture = {
    machine,
    nowMs: 0,
    term: 1,
    ask: (call, values, more = {}) =>
      apply({
        call,
        in: 'shop',
        with: values,
        stamp: { term: self.term, nowMs: self.nowMs },
        ...more,
      }),
    lead(term) {
      self.term = term
      const leader = { term, id: `m${term}`, door: `m${term}:1`, clusterId: 'c0ffee00c0ffee00' }
      apply({ call: 'clock.lead', with: [{ ...leader, wallMs }] })
    },
  }
  self.lead(1)
  return self
}

const wallMs = 1_900_000_000_000
const acquire = (name: string, attemptId: string, more: object = {}): readonly unknown[] => [
  { name, attemptId, ttlMs: 1_000, place: 'none', channel: 'c', ...more },
]
const value = (reply: CommandReply): unknown => unwrapReply(reply)
const tokenOf = (reply: CommandReply): bigint => (value(reply) as { token: bigint }).token
const text = ({ machine }: Fixture): string => [...machine.texts()].join('')

describe('the clock of the machine', () => {
  it('RF-9, LK-3: leases end by the stamps of the leader, and never before', () => {
    const one = fixture()
    one.nowMs = 5_000
    const token = BigInt(wallMs + 5_000) * 1_024n
    expect(value(one.ask('leases.acquire', acquire('a', 'x')))).toEqual({ token, ms: 1_000 })
    one.nowMs = 5_999
    expect(value(one.ask('leases.acquire', acquire('a', 'y')))).toEqual({ token: 0n, ms: 1 })
    one.nowMs = 6_000
    expect(tokenOf(one.ask('leases.acquire', acquire('a', 'y')))).toBeGreaterThan(token)
  })

  it('LK-3: time never goes back, whatever the stamps say', () => {
    const one = fixture()
    one.nowMs = 5_000
    one.ask('clock.tick', [])
    one.nowMs = 10
    one.ask('leases.acquire', acquire('a', 'x'))
    expect(one.machine.state.timeMs).toBe(5_000)
    one.nowMs = 5_999
    expect(tokenOf(one.ask('leases.acquire', acquire('a', 'y')))).toBe(0n)
  })

  it('RF-9, LK-1: a stamp of a former leader is refused, so its clock shortens no lease', () => {
    const one = fixture()
    one.nowMs = 90_000
    one.ask('clock.tick', [])
    one.lead(2)
    one.nowMs = 90_100
    one.ask('leases.acquire', acquire('a', 'x'))
    const stale = { stamp: { term: 1, nowMs: 95_000 } }
    expect(one.ask('leases.acquire', acquire('a', 'y'), stale)).toMatchObject({
      refused: 'stale-stamp',
    })
    expect(one.machine.state.timeMs).toBe(90_100)
    one.lead(1)
    expect(one.machine.state.clockTerm, 'a late word of an old leader').toBe(2)
  })

  it('RF-9: without a leader’s stamp nothing is carried out', () => {
    const machine = clusterMachine()
    const command = { call: 'leases.acquire', in: 'shop', with: acquire('a', 'x') }
    expect(decodeReply(machine.apply(1, encodeCommand(command)))).toMatchObject({
      refused: 'stale-stamp',
    })
  })
})

describe('commands', () => {
  it('RF-9, G-1: a repeated command is answered as the first time, also after a restore', () => {
    const one = fixture()
    const session = String(value(one.ask('sessions.open', [])))
    const number = { session, sequence: 1, lowest: 1 }
    const add = (): unknown => value(one.ask('records.add', ['s', 'n', { by: 5 }], { number }))
    expect([add(), add()]).toEqual([5n, 5n])
    const restored = fixture()
    restored.machine.restore([...one.machine.snapshot()])
    expect(
      value(restored.ask('records.add', ['s', 'n', { by: 5 }], { number })),
      'after a restore',
    ).toBe(5n)
    expect(restored.ask('records.add', ['s', 'n', { by: 5 }])).toMatchObject({ answer: 10n })
  })

  it('RF-9: an expired session’s command is refused, not carried out again', () => {
    const one = fixture()
    const session = String(value(one.ask('sessions.open', [])))
    const number = { session, sequence: 1, lowest: 1 }
    one.ask('records.add', ['s', 'n', { by: 5 }], { number })
    one.nowMs = 700_000
    expect(one.ask('records.add', ['s', 'n', { by: 5 }], { number })).toMatchObject({
      refused: 'session-over',
    })
    expect(value(one.ask('records.add', ['s', 'n', { by: 0 }]))).toBe(5n)
  })

  it('G-9: whatever bytes come, the machine answers and goes on', () => {
    const one = fixture()
    const draw = numbers(7)
    const calls = ['leases.acquire', 'records.put', 'registry.register', 'restore.piece', 'x']
    const junk: readonly unknown[] = [null, 1.5, '', 'a', [], {}, -1n, [[]], { name: {} }]
    for (let index = 0; index < 2_000; index += 1) {
      const values = [1, 2, 3].map(() => junk[draw(junk.length)])
      const reply = one.ask(calls[draw(calls.length)] ?? '', values)
      expect('error' in reply || 'answer' in reply).toBe(true)
      one.machine.apply(
        index,
        Uint8Array.from({ length: draw(40) }, () => draw(256)),
      )
    }
    expect(() => [...one.machine.snapshot()]).not.toThrow()
    expect(value(one.ask('leases.acquire', acquire('a', 'x')))).toBeDefined()
  })

  it('G-1: errors come back as the same class', () => {
    const one = fixture()
    for (let index = 0; index < 1_000; index += 1) {
      one.ask('registry.open', [60_000, 'o'])
    }
    for (let index = 0; index < 9_000; index += 1) one.ask('registry.open', [60_000, 'o'])
    expect(() => value(one.ask('registry.open', [60_000, 'o']))).toThrow(LimitExceededError)
  })
})

/** Many commands of every kind, with time passing and leaders changing. */
function live(one: Fixture, seed: number, commands: number): void {
  const draw = numbers(seed)
  const sessions: unknown[] = []
  const leases: unknown[] = []
  const sendRequest = (call: string, ...values: unknown[]): unknown => value(one.ask(call, values))
  for (let step = 0; step < commands; step += 1) {
    one.nowMs += draw(300)
    const key = `k${draw(12)}`
    const kind = draw(14)
    if (kind === 0) one.lead(one.term + draw(2))
    else if (kind <= 2) {
      const place = ['fair', 'unfair', 'none'][draw(3)]
      const sharing = [{}, { capacity: 2 }, { shared: true }, { shared: false }][draw(4)]
      const attemptId = `a${draw(30)}`
      const [request] = acquire(key, attemptId, { place, ...sharing })
      const reply = sendRequest('leases.acquire', request) as { token: bigint }
      if (reply.token > 0n) leases.push({ name: key, attemptId, token: reply.token })
    } else if (kind === 3) {
      const next = draw(2) === 0 ? null : acquire(key, `n${step}`)[0]
      one.ask('leases.release', [leases[draw(leases.length)], next])
    } else if (kind === 4) sessions.push(sendRequest('registry.open', 600, 'o'))
    else if (kind <= 6) {
      one.ask('registry.register', [sessions[draw(sessions.length)], key, `v${step}`])
    } else if (kind === 7) one.ask('registry.keepAlive', [sessions.at(-1), 600])
    else if (kind <= 9) {
      const space = `s${draw(3)}`
      const expected = one.machine.keyspace('shop').records.get(space, key)?.version ?? 'absent'
      const times = draw(2) === 0 ? { expiresInMs: draw(3_000), dueInMs: draw(2_000) } : {}
      sendRequest('records.put', { space, key, value: `${step}`, expected, ...times })
    } else if (kind === 10) sendRequest('records.take', 's0', { limit: 2, holdMs: 500 })
    else if (kind === 11)
      sendRequest('records.add', 's0', key, { by: 1, id: `i${draw(9)}`, retainMs: 900 })
    else if (kind === 12) one.ask('leases.withdraw', [key, `a${draw(30)}`])
    else {
      const session = String(sendRequest('sessions.open'))
      const number = { session, sequence: 1, lowest: 1 }
      one.ask('records.add', ['s1', 'n', { by: 1 }], { number })
    }
  }
}

describe('members', () => {
  it('RF-9: the same commands lead to the same state, by way of a snapshot or not', () => {
    for (let seed = 1; seed <= 15; seed += 1) {
      const whole = fixture()
      const half = fixture()
      live(whole, seed, 300)
      live(half, seed, 300)
      expect(text(half), `seed ${seed}`).toBe(text(whole))
      const young = fixture(undefined, 10_000)
      young.machine.restore([...half.machine.snapshot()])
      young.nowMs = half.nowMs
      young.term = half.term
      expect(text(young), `seed ${seed}, restored`).toBe(text(whole))
      expect(young.machine.sizeBytes(), `seed ${seed}, size`).toBe(whole.machine.sizeBytes())
      const old = fixture(whole.machine, 10_000)
      old.nowMs = whole.nowMs
      old.lead(whole.term + 1)
      young.lead(young.term + 1)
      live(old, seed + 1_000, 200)
      live(young, seed + 1_000, 200)
      expect(text(young), `seed ${seed}, restored, later`).toBe(text(old))
    }
  })

  it('RF-7: a snapshot is the state when it was taken, however late it is read', () => {
    const one = fixture()
    live(one, 3, 300)
    const before = text(one)
    const taken = one.machine.texts()
    live(one, 4, 300)
    expect([...taken].join('')).toBe(before)
    expect(text(one)).not.toBe(before)
  })

  it('RF-7: pieces are small, and a cut-off or damaged snapshot is refused whole', () => {
    const one = fixture()
    const value = 'é'.repeat(400_000)
    one.ask('records.put', [{ space: 's', key: 'k', value, expected: 'absent' }])
    const pieces = [...one.machine.snapshot()]
    expect(Math.max(...pieces.map(({ length }) => length))).toBeLessThanOrEqual(262_144)
    const other = fixture()
    expect(() => other.machine.restore(pieces.slice(0, -1))).toThrow()
    expect(other.machine.state.keyspaces.size).toBe(0)
    other.machine.restore(pieces)
    expect(other.machine.keyspace('shop').records.get('s', 'k')?.value).toBe(value)
  })
})

describe('a backup', () => {
  const restored = (texts: readonly string[]): Fixture => {
    const one = fixture()
    one.ask('restore.begin', ['r'])
    for (const [at, piece] of texts.entries()) value(one.ask('restore.piece', ['r', at, piece]))
    value(one.ask('restore.end', ['r']))
    return one
  }

  it('LK-2: after a restore tokens and versions are above any that were given out', () => {
    const one = fixture()
    live(one, 5, 300)
    one.nowMs += 5_000
    one.ask('leases.acquire', acquire('z', 'before'))
    const backup = [...one.machine.texts()]
    one.nowMs += 5_000
    const later = tokenOf(one.ask('leases.acquire', acquire('z', 'after')))
    const two = restored(backup)
    two.nowMs = two.machine.state.timeMs + 1_000
    expect(tokenOf(two.ask('leases.acquire', acquire('z', 'new')))).toBeGreaterThan(later)
  })

  it('RF-7: is restored alike by a member that installs a snapshot between any two pieces', () => {
    const source = fixture()
    live(source, 6, 150)
    source.ask('records.add', ['s', 'n', { by: 1 }], { in: 'second' })
    const pieces = text(source).match(/[\s\S]{1,61}/g) ?? []
    let one = fixture()
    one.ask('restore.begin', ['r'])
    for (const [at, piece] of pieces.entries()) {
      value(one.ask('restore.piece', ['r', at, piece]))
      const next = fixture()
      next.machine.restore([...one.machine.snapshot()])
      one = next
    }
    expect(value(one.ask('restore.end', ['r']))).toBe(2)
    expect(text(one)).toBe(text(restored(pieces)))
  })

  it('is loaded as it arrives, and freed when a write makes its end impossible', () => {
    const source = fixture()
    source.ask('records.put', [
      { space: 's', key: 'k', value: 'x'.repeat(1e5), expected: 'absent' },
    ])
    const one = fixture()
    one.ask('restore.begin', ['r'])
    one.ask('restore.piece', ['r', 0, text(source)])
    expect(one.machine.sizeBytes()).toBe(source.machine.sizeBytes())
    one.ask('records.add', ['s', 'n', { by: 1 }])
    expect(one.machine.sizeBytes()).toBeLessThan(1e5 / 2)
    expect(() => value(one.ask('restore.end', ['r']))).toThrow('nothing was written')
  })

  it('G-9: is taken only by a cluster in which nothing was written, and only whole', () => {
    const one = fixture()
    one.ask('records.add', ['s', 'n', { by: 1 }])
    expect(() => value(one.ask('restore.begin', ['r']))).toThrow()
    const backup = [...one.machine.texts()].join('')
    expect(() => restored([backup.slice(0, 100)])).toThrow()
    expect(restored([backup.slice(0, 99), backup.slice(99)]).machine.state.keyspaces.size).toBe(1)
  })
})
