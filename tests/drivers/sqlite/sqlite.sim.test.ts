import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../src/api/testing.ts'
import { seedBudget } from '../../scenarios/seed-budget.sim.ts'
import {
  type SqliteScenarioOptions,
  sqliteFaults,
  sqliteScenario,
} from '../../scenarios/sqlite/sqlite.sim.ts'

const seeds = seedBudget({ short: 15, long: 100 })
const options = { faults: sqliteFaults, durationMs: 4_000, livenessMs: 300_000 }

describe('queues and records in SQLite under faults', () => {
  it('QU-1, QU-2, G-4, IK-1: money moves once, jobs are done once, records are linearizable', async () => {
    const report = await simulate({ ...options, seeds }, sqliteScenario())
    expectClean(report, seeds / 2)
    expect(report.reached['a job was done']).toBe(seeds)
  })
})

interface Bug {
  readonly name: string
  /** Any of these is right. */
  readonly verdicts: readonly string[]
  readonly setup: SqliteScenarioOptions
}

const bugs: readonly Bug[] = [
  {
    name: 'additions forget their ids',
    verdicts: ['balance'],
    setup: {
      broken: (records) => ({
        ...records,
        add: (space, key, { id: _, ...addition }) => records.add(space, key, addition),
      }),
    },
  },
  {
    name: 'an order is settled before its money was moved',
    verdicts: ['balance'],
    setup: { settlesFirst: true },
  },
  {
    name: 'a power cut takes back what was confirmed',
    verdicts: ['balance', 'lost', 'linearizable(record)'],
    setup: { durability: 'relaxed' },
  },
  {
    name: 'who took a job too long ago writes all the same',
    verdicts: ['job'],
    setup: {
      broken: (records) => ({
        ...records,
        async put(write) {
          if (write.space !== 'jobs' || write.expected === 'absent') return records.put(write)
          const there = await records.get(write.space, write.key)
          const value = String(Number(there?.value ?? 0) + 1)
          return records.put({ ...write, value, expected: there?.version ?? 'absent' })
        },
      }),
    },
  },
]

describe('the checkers find that', () => {
  for (const { name, verdicts, setup } of bugs) {
    it(`G-14: ${name}`, async () => {
      const report = await simulate({ ...options, seeds: 60 }, sqliteScenario(setup))
      const [failure] = report.failures
      expect(verdicts, failure?.message).toContain(failure?.name)
    })
  }
})
