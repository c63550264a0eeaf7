import { describe, expect, it } from 'vitest'
import {
  checkIsolation,
  type IsolationOptions,
} from '../../../../src/testing/verification/isolation/check.ts'
import type {
  ListTransaction,
  Transaction,
} from '../../../../src/testing/verification/isolation/transaction.ts'
import { lists, registers } from '../../../scenarios/verification/notation.sim.ts'
import { recordedHistory } from '../../../scenarios/verification/stores.sim.ts'

const many = 10_000
const indices = [...Array(many).keys()]
const lines = { model: 'list-append' } as const

const overlapping = (
  steps: ListTransaction['steps'],
  process: number,
  [calledAt, returnedAt] = [0, 1],
): ListTransaction => ({ process, status: 'committed', calledAt, returnedAt, steps })

describe('G-14 (d): anomalies planted in a large history', () => {
  const clean = recordedHistory({
    kind: 'serializable',
    model: 'list-append',
    seed: 7,
    transactions: 2_000,
    processes: 8,
    keys: 20,
    stepsMax: 4,
  })

  it('none: strict serializable', () => {
    expect(checkIsolation(clean, lines)).toMatchObject({ verdict: 'ok', anomalies: [] })
  })

  it.each([
    ['G0', ['ax1 ay1', 'ax2 ay2', 'rx12', 'ry21']],
    ['G1a', ['! ax1', 'rx1']],
    ['G1b', ['ax1', 'ax2 ax3', 'rx12']],
    ['G1c', ['ax1 ry1', 'ax2 ay1', 'rx12']],
    ['G-single', ['ax1 ay1', 'rx1 ry']],
    ['G-nonadjacent', ['ax1', 'rx1 ry', 'ay1', 'ry1 rx']],
    ['G2-item', ['rx ay1', 'ry ax1']],
    ['lost-update', ['rx ax1', 'rx ax2']],
    ['dirty-update', ['! ax1', 'ax2', 'rx12']],
    ['duplicate-elements', ['ax1', 'rx11']],
    ['incompatible-order', ['ax1', 'ax2', 'rx12', 'rx21']],
    ['internal', ['ax1', 'rx ax2 rx1']],
    ['garbage-read', ['rx1']],
    ['future-read', ['rx1 ax1']],
    ['observed-transaction-vanishes', ['ax1 ay1', 'rx1 ry']],
    ['G-single-realtime', ['a@0-1 ax1', 'b@2-3 rx', 'c@5-6 rx1']],
    ['G-single-process', ['a@0-1 ax1', 'a@2-3 rx', 'c@5-6 rx1']],
    ['G0-realtime', ['a@0-1 ax2', 'b@2-3 ax1', 'c@0-9 rx12']],
  ] as const)('%s is found and named: %j', (name, planted) => {
    const report = checkIsolation([...clean, ...lists(...planted)], lines)
    expect(report.verdict).toBe('violation')
    expect(report.anomalies.map((anomaly) => anomaly.name)).toContain(name)
    for (const { transactions, words } of report.anomalies) {
      // Nothing but the planted transactions is accused.
      expect(Math.min(...transactions), words).toBeGreaterThanOrEqual(clean.length)
      expect(words).not.toMatch(/undefined|^, /)
    }
  })
})

describe('histories made to exhaust a checker', () => {
  it('all read nothing while all append: linear, not square', () => {
    const history = [
      ...indices.map((index) => overlapping([{ kind: 'read', key: 'x', value: [] }], index)),
      ...indices.map((index) =>
        overlapping([{ kind: 'append', key: 'x', value: index }], many + index),
      ),
    ]
    const report = checkIsolation(history, lines)
    expect(report.verdict).toBe('ok')
    expect(report.edges).toBeLessThan(8 * many)
  })

  it('all have returned before all others are called: linear, not square', () => {
    const history = [
      ...indices.map((index) => {
        return overlapping([{ kind: 'append', key: index, value: 1 }], index, [0, 1])
      }),
      ...indices.map((index) => {
        return overlapping([{ kind: 'read', key: index, value: [1] }], many + index, [2, 3])
      }),
    ]
    const report = checkIsolation(history, lines)
    expect(report.verdict).toBe('ok')
    expect(report.edges).toBeLessThan(8 * many)
  })

  it('one component of all: each skews with half of the others', () => {
    const history = indices.map((index) => {
      const [read, write] = index % 2 === 0 ? ['x', 'y'] : ['y', 'x']
      return overlapping(
        [
          { kind: 'read', key: read, value: null },
          { kind: 'append', key: write, value: index },
        ],
        index,
      )
    })
    const report = checkIsolation(history, lines)
    expect(report.levels.serializable).toBe('violation')
    expect(report.levels['snapshot-isolation']).toBe('ok')
    expect(report.anomalies[0]?.transactions).toHaveLength(2)
  })

  it('each updates what it has read and all the others append to', () => {
    const history = indices.map((index) =>
      overlapping(
        [
          { kind: 'read', key: 'x', value: null },
          { kind: 'append', key: 'x', value: index },
        ],
        index,
      ),
    )
    const report = checkIsolation(history, lines)
    expect(report.counts['lost-update']).toBe(1)
    expect(report.levels['read-committed']).toBe('ok')
  })

  it('one ring of all: the story is long, the verdict sure', () => {
    const ring = indices.map((index) =>
      overlapping(
        [
          { kind: 'append', key: index, value: 1 },
          { kind: 'read', key: (index + 1) % many, value: [1] },
        ],
        index,
      ),
    )
    const report = checkIsolation(ring, lines)
    expect(report.levels['read-committed']).toBe('violation')
    expect(report.levels['read-uncommitted']).toBe('ok')
    expect(report.anomalies[0]?.cycle).toHaveLength(many)
  })

  it('one read skew of a thousand transactions among many small write skews', () => {
    // Elle's own hard case: the search for this cycle times out there, though one is known to exist.
    const [length, noise] = [1_000, 10]
    const append = (key: string, value: number) => ({ kind: 'append', key, value }) as const
    const ring = [...Array(length).keys()].map((index) => {
      const last = { kind: 'read', key: 'end', value: null } as const
      const end = index === 0 ? [append('end', 1)] : index === length - 1 ? [last] : []
      return overlapping([append('ring', index), append(`branch ${index}`, 0), ...end], index)
    })
    const order = [...Array(length).keys()]
    const reader = overlapping([{ kind: 'read', key: 'ring', value: order }], length)
    const branches = order.slice(1, -1).flatMap((index) => {
      const key = `branch ${index}`
      const twigs = [...Array(noise).keys()].map((twig) =>
        overlapping([append(key, twig + 1)], length + 1 + index * (noise + 3) + twig),
      )
      const process = length + 1 + index * (noise + 3) + noise
      const value = [...Array(noise + 1).keys()]
      return [
        ...twigs,
        overlapping(
          [
            { kind: 'read', key, value },
            { kind: 'read', key: `a${index}`, value: [] },
          ],
          process,
        ),
        overlapping(
          [append(`a${index}`, 1), { kind: 'read', key: 'ring', value: [] }],
          process + 1,
        ),
      ]
    })
    const report = checkIsolation([...ring, reader, ...branches], lines)
    expect(report.levels['read-committed']).toBe('ok')
    expect(report.levels['snapshot-isolation']).toBe('violation')
    expect(report.anomalies.map(({ name }) => name)).toContain('G-single')
  })

  it('very long lists and transactions', () => {
    const value = [...Array(100_000).keys()]
    const history = [
      overlapping(
        value.map((element) => ({ kind: 'append', key: 'x', value: element })),
        0,
      ),
      overlapping([{ kind: 'read', key: 'x', value }], 1),
      overlapping([{ kind: 'read', key: 'x', value: [...value].reverse() }], 2),
    ]
    const report = checkIsolation(history, lines)
    expect(report.problem).toBeUndefined()
    expect(report.anomalies.map(({ name }) => name)).toContain('incompatible-order')
  })

  it('registers: all read the initial state while all write', () => {
    const shape = { status: 'committed', calledAt: 0, returnedAt: 1 } as const
    const history: readonly Transaction[] = indices.map((index) => ({
      ...shape,
      process: index,
      steps: [
        { kind: 'read', key: index % 2 === 0 ? 'x' : 'y', value: null },
        { kind: 'write', key: index % 2 === 0 ? 'y' : 'x', value: index },
      ],
    }))
    const report = checkIsolation(history, { model: 'rw-register' })
    expect(report.levels['repeatable-read']).toBe('violation')
    expect(report.edges).toBeLessThan(10 * many)
  })
})

describe('budgets', () => {
  const history = lists('ax1 ay1', 'ax2 ay2', 'rx12 ry21')

  it('without steps everything is unknown, never ok', () => {
    const report = checkIsolation(history, { ...lines, stepsMax: 3 })
    expect(report).toMatchObject({ verdict: 'unknown', problem: { code: 'steps' } })
  })

  it('every budget gives the verdict or unknown', () => {
    const seen = new Set<string>()
    for (let stepsMax = 0; stepsMax < 400; stepsMax++) {
      seen.add(checkIsolation(history, { ...lines, stepsMax }).verdict)
    }
    expect([...seen].toSorted()).toEqual(['unknown', 'violation'])
  })

  it('time runs out by the clock that was given', () => {
    let now = 0
    const nowMs = () => (now += 50)
    const long = recordedHistory({
      kind: 'serializable',
      model: 'list-append',
      seed: 1,
      transactions: 5_000,
      processes: 5,
      keys: 3,
      stepsMax: 4,
    })
    const report = checkIsolation(long, { ...lines, nowMs, timeoutMs: 60 })
    expect(report).toMatchObject({ verdict: 'unknown', problem: { code: 'time' } })
  })
})

describe('what is no history', () => {
  const good = registers('wx1')[0]
  it.each([
    ['no array', 7],
    ['no transaction', [null]],
    ['no process', [{ ...good, process: undefined }]],
    ['no status', [{ ...good, status: 'ok' }]],
    ['no steps', [{ ...good, steps: 'wx1' }]],
    ['no step', [{ ...good, steps: [1] }]],
    ['an append to a register', [{ ...good, steps: [{ kind: 'append', key: 1, value: 1 }] }]],
    ['a value of NaN', [{ ...good, steps: [{ kind: 'write', key: 1, value: Number.NaN }] }]],
    ['a list in a register', [{ ...good, steps: [{ kind: 'read', key: 1, value: [1] }] }]],
    ['an object for a key', [{ ...good, steps: [{ kind: 'read', key: {}, value: 1 }] }]],
    ['an end before the call', [{ ...good, calledAt: 5, returnedAt: 4 }]],
    ['no time', [{ ...good, calledAt: Number.NaN }]],
    ['a commit that never returned', [{ ...good, returnedAt: Number.POSITIVE_INFINITY }]],
    ['one process, two calls at once', [good, good]],
  ])('%s is bad input', (_, history) => {
    const report = checkIsolation(history as readonly Transaction[], { model: 'rw-register' })
    expect(report).toMatchObject({ verdict: 'unknown', problem: { code: 'bad-input' } })
  })

  it('nor is there such a model or level', () => {
    const options = { model: 'queue' } as unknown as IsolationOptions
    expect(checkIsolation([], options).problem?.code).toBe('bad-input')
    const level = { ...lines, level: 'perfect' } as unknown as IsolationOptions
    expect(checkIsolation([], level).problem?.code).toBe('bad-input')
  })
})
