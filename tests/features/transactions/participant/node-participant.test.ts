/**
 * A participant in the caller's own transaction, on a real SQLite.
 */
import { DatabaseSync } from 'node:sqlite'
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { participant } from '../../../../src/features/transactions/participant/node-participant.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

/** A shelf with three things, and transactions as an author writes them. */
function shop() {
  const db = new DatabaseSync(':memory:')
  db.exec('CREATE TABLE shelf (free INTEGER); INSERT INTO shelf VALUES (3)')
  const move = (by: number) => (): number => {
    db.prepare('UPDATE shelf SET free = free + ?').run(by)
    return free()
  }
  const free = (): number =>
    Number((db.prepare('SELECT free FROM shelf').get() as { free: number }).free)
  function transaction<Result>(work: () => Result): Result {
    db.exec('BEGIN IMMEDIATE')
    try {
      const result = work()
      db.exec('COMMIT')
      return result
    } catch (error) {
      db.exec('ROLLBACK')
      throw error
    }
  }
  return { db, free, take: move(-1), giveBack: move(1), transaction }
}

describe('participant', () => {
  it(
    'TC-2: applies once and undoes once, whatever comes twice',
    withNode(async ({ node }) => {
      const { db, free, take, giveBack, transaction } = shop()
      const holds = participant(node, 'holds')
      for (let time = 0; time < 2; time += 1) {
        expect(transaction(() => holds.apply(db, 'o-1', take))).toBe(2)
      }
      expect(free()).toBe(2)
      for (let time = 0; time < 2; time += 1) transaction(() => holds.undo(db, 'o-1', giveBack))
      expect(free()).toBe(3)
    }),
  )

  it(
    'TC-2: what was undone before it came is refused when it comes late',
    withNode(async ({ node }) => {
      const { db, free, take, giveBack, transaction } = shop()
      const holds = participant(node, 'holds')
      transaction(() => holds.undo(db, 'o-1', giveBack))
      const late = () => transaction(() => holds.apply(db, 'o-1', take))
      expect(late).toThrow(expect.objectContaining({ code: 'refused' }))
      expect(free()).toBe(3)
      expect(transaction(() => participant(node, 'other').apply(db, 'o-1', take))).toBe(2)
    }),
  )

  it(
    'remembers a refusal, and nothing of what threw',
    withNode(async ({ node }) => {
      const { db, free, take, giveBack, transaction } = shop()
      const holds = participant(node, 'holds')
      const no = () => refuse('sold out')
      for (const work of [no, take]) {
        const result = transaction(() => holds.apply<unknown>(db, 'o-1', work))
        expect(result).toMatchObject({ code: 'refused', message: 'sold out' })
      }
      transaction(() => holds.undo(db, 'o-1', giveBack))
      expect(free()).toBe(3)
      const failing = () =>
        transaction(() =>
          holds.apply(db, 'o-2', () => {
            take()
            throw new RangeError('oops')
          }),
        )
      expect(failing).toThrow(RangeError)
      expect(transaction(() => holds.apply(db, 'o-2', take))).toBe(2)
      expect(() => transaction(() => holds.apply(db, 'o-3', async () => take()))).toThrow(/promise/)
      expect(free()).toBe(2)
    }),
  )

  it(
    'a refusal leaves no writes, and an undo or confirm that refuses has failed',
    withNode(async ({ node }) => {
      const { db, free, take, giveBack, transaction } = shop()
      const holds = participant(node, 'holds')
      const half = () => take() && refuse('sold out')
      expect(transaction(() => holds.apply(db, 'o-1', half))).toMatchObject({ code: 'refused' })
      transaction(() => holds.apply(db, 'o-2', take))
      for (const verb of ['undo', 'confirm']) {
        transaction(() => expect(() => holds[verb](db, 'o-2', half)).toThrow('sold out'))
      }
      expect(free()).toBe(2)
      transaction(() => holds.undo(db, 'o-2', giveBack))
      expect(free()).toBe(3)
    }),
  )

  it.each([
    ['this release', ''],
    ['0.2', 'UPDATE holdfast_effects SET at_ms = 1'],
    ['0.1', 'UPDATE holdfast_effects SET at_ms = 0'],
  ])('TC-7: an id that %s applied outlives retainMs, until it is undone', (_, rewrite) =>
    withNode(async ({ node }) => {
      const { db, free, take, giveBack, transaction } = shop()
      const holds = participant(node, 'holds', { retainMs: 1_000 })
      const later = (id) =>
        sleep(node.runtime.timers, 2_000).then(() =>
          transaction(() => holds.apply(db, id, () => {})),
        )
      transaction(() => holds.apply(db, 'o-1', take))
      db.exec(rewrite)
      await later('o-2')
      await later('o-3')
      transaction(() => holds.undo(db, 'o-1', giveBack))
      expect(free()).toBe(3)
      await later('o-4')
      expect(db.prepare(`SELECT id FROM holdfast_effects WHERE id = 'o-1'`).all()).toEqual([])
    })(),
  )

  it(
    'TC-7: applied ids are forgotten after appliedRetainMs',
    withNode(async ({ node }) => {
      const { db, take, transaction } = shop()
      const holds = participant(node, 'holds', { appliedRetainMs: 1_000 })
      transaction(() => holds.apply(db, 'o-1', take))
      await sleep(node.runtime.timers, 2_000)
      transaction(() => holds.apply(db, 'o-2', take))
      expect(db.prepare('SELECT id FROM holdfast_effects').all()).toEqual([{ id: 'o-2' }])
    }),
  )
})
