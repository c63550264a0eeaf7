/**
 * A participant on a `sqliteDatabase`, whose batches are all that it has.
 */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sqliteDatabase } from '../../../../src/drivers/sqlite/sql-database.ts'
import { participant } from '../../../../src/features/transactions/participant/node-participant.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const take = (pieces: number) => [
  { sql: 'UPDATE shelf SET free = free - ?1 WHERE free >= ?1', parameters: [pieces], expect: 1 },
]
const giveBack = take(-1)

async function shelf(node: HoldfastNode) {
  const migrations = ['CREATE TABLE shelf (free INTEGER); INSERT INTO shelf VALUES (3)']
  const database = await sqliteDatabase(node, { path: '/shelf.db', migrations })
  const rows = async (sql: string) =>
    (await database.run({ statements: [{ sql }] })).results[0]?.rows
  return { database, rows, free: async () => (await rows('SELECT free FROM shelf'))?.[0]?.free }
}

describe('participant on a database', () => {
  it(
    'TC-2: applies once and undoes once, whatever comes twice',
    withNode(async ({ node }) => {
      const { database, free } = await shelf(node)
      const holds = participant(node, 'holds')
      const both = [holds.apply(database, 'o-1', take(1)), holds.apply(database, 'o-1', take(1))]
      expect(await Promise.all(both)).toEqual(['applied', 'applied'])
      expect(await free()).toBe(2)
      for (let time = 0; time < 2; time += 1) await holds.undo(database, 'o-1', giveBack)
      expect(await free()).toBe(3)
      expect(await holds.apply(database, 'o-1', take(1))).toBe('undone')
    }),
  )

  it(
    'TC-2: remembers a refusal, and what was undone before it came',
    withNode(async ({ node }) => {
      const { database, free } = await shelf(node)
      const holds = participant(node, 'holds')
      for (const pieces of [4, 1]) {
        expect(await holds.apply(database, 'o-1', take(pieces))).toBe('refused')
      }
      await holds.undo(database, 'o-2', giveBack)
      expect(await holds.apply(database, 'o-2', take(1))).toBe('undone')
      expect(await free()).toBe(3)
    }),
  )

  it(
    'an undoing that cannot be done is an error, and changes nothing',
    withNode(async ({ node }) => {
      const { database, free } = await shelf(node)
      const holds = participant(node, 'holds')
      await holds.apply(database, 'o-1', take(1))
      const undone = holds.undo(database, 'o-1', [...giveBack, ...take(9)])
      await expect(undone).rejects.toMatchObject({
        code: 'invalid-argument',
        details: { refusedAt: 1 },
      })
      expect(await free()).toBe(2)
    }),
  )

  it(
    'TC-7: an applied id outlives retainMs, and is forgotten that long after its undo',
    withNode(async ({ node }) => {
      const { database, rows } = await shelf(node)
      const holds = participant(node, 'holds', { retainMs: 1_000 })
      const later = (id) =>
        sleep(node.runtime.timers, 2_000).then(() => holds.apply(database, id, []))
      await holds.apply(database, 'o-1', take(1))
      await later('o-2')
      await later('o-3')
      await holds.undo(database, 'o-1', [{ sql: 'CREATE TABLE undone (id)' }])
      expect(await rows('SELECT * FROM undone')).toEqual([])
      await later('o-4')
      expect(await rows(`SELECT id FROM holdfast_effects WHERE id = 'o-1'`)).toEqual([])
    }),
  )

  it(
    'TC-7: applied ids are forgotten after appliedRetainMs',
    withNode(async ({ node }) => {
      const { database, rows } = await shelf(node)
      const holds = participant(node, 'holds', { retainMs: 1_000, appliedRetainMs: 1_000 })
      await holds.apply(database, 'o-1', take(1))
      await sleep(node.runtime.timers, 2_000)
      await holds.apply(database, 'o-2', take(1))
      expect(await rows('SELECT id FROM holdfast_effects')).toEqual([{ id: 'o-2' }])
    }),
  )
})

it(
  'TC-2, TC-7: confirms once, and keeps its notes while another participant purges',
  withNode(async ({ node }) => {
    const { database, free } = await shelf(node)
    const holds = participant(node, 'holds')
    await expect(holds.confirm(database, 'o-1', take(1))).rejects.toThrow('was never applied')
    await holds.apply(database, 'o-1', take(1))
    await expect(holds.confirm(database, 'o-1', take(9))).rejects.toThrow('nothing was changed')
    for (let time = 0; time < 2; time += 1) await holds.confirm(database, 'o-1', take(1))
    await sleep(node.runtime.timers, 2_000)
    await participant(node, 'brief', { retainMs: 1_000 }).apply(database, 'o-2', take(0))
    expect(await holds.apply(database, 'o-1', take(1))).toBe('applied')
    await expect(holds.undo(database, 'o-1', giveBack)).rejects.toThrow('is confirmed')
    expect(await free()).toBe(1)
  }),
)
