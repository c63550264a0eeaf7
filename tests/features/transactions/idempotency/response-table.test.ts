/**
 * `attempt.keep` over a synchronous client; `response-table.live.test.ts` has the others.
 */
import { describe, expect, it } from 'vitest'
import { type HoldfastError, refuse } from '../../../../src/core/errors/errors.ts'
import { idempotency } from '../../../../src/features/transactions/idempotency/idempotency.ts'
import { responseTables } from '../../../../src/features/transactions/idempotency/response-table.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { type UserDatabase, userDatabase } from '../../../scenarios/user-database.sim.ts'

const ttlMs = 1_000

function bank(): { readonly database: UserDatabase; taken(): number } {
  const database = userDatabase(...responseTables.sqlite, 'CREATE TABLE charge (cents INTEGER)')
  const sum = 'SELECT coalesce(sum(cents), 0) AS cents FROM charge'
  return { database, taken: () => Number(database.prepare(sum).all()[0]?.cents) }
}

describe('keep', () => {
  it(
    'IK-4: a process that dies after the commit does not charge twice, and its answer counts',
    withNode(async ({ node }) => {
      const { database, taken } = bank()
      const charges = idempotency(node, 'charge', { ttlMs })
      const charge = (receipt: string, dies = false) =>
        charges.run('r-1', { cents: 499 }, async (attempt) => {
          const reply = database.transact(() => {
            database.exec('INSERT INTO charge VALUES (499)')
            return attempt.keep(database, { receipt, at: new Date(0) })
          })
          if (dies) throw new Error('the power went')
          return reply
        })
      await expect(charge('first', true)).rejects.toThrow('the power went')
      const response = { receipt: 'first', at: new Date(0) }
      expect(await charge('second')).toEqual({ status: 'replayed', response })
      expect(await charge('third')).toEqual({ status: 'replayed', response })
      expect(taken()).toBe(499)
    }),
  )

  it(
    'IK-4: the earlier answer counts whatever the work makes of it',
    withNode(async ({ node }) => {
      const { database, taken } = bank()
      const charges = idempotency(node, 'charge', { ttlMs })
      const keep = (id: string, response: string, end: (error?: HoldfastError) => string) =>
        charges.run(id, {}, async (attempt) => {
          try {
            database.transact(() => {
              database.exec('INSERT INTO charge VALUES (1)')
              attempt.keep(database, response)
            })
          } catch (error) {
            return end(error as HoldfastError)
          }
          return end()
        })
      const endings: (() => string)[] = [
        () => 'something else',
        () => {
          throw refuse('no')
        },
      ]
      for (const [index, ending] of endings.entries()) {
        const id = `r-${index}`
        const dying = keep(id, 'first', () => {
          throw new Error('the power went')
        })
        await expect(dying).rejects.toThrow('the power went')
        expect(await keep(id, 'second', ending)).toEqual({ status: 'replayed', response: 'first' })
      }
      expect(taken()).toBe(2)
    }),
  )

  it(
    'what is rolled back is not kept, and an answer that cannot be stored is refused before the commit',
    withNode(async ({ node }) => {
      const { database, taken } = bank()
      const charges = idempotency(node, 'charge', { ttlMs })
      const failing = charges.run('r-1', {}, async (attempt) =>
        database.transact(() => {
          attempt.keep(database, 'never')
          throw new Error('out of stock')
        }),
      )
      await expect(failing).rejects.toThrow('out of stock')
      const kept = await charges.run('r-1', {}, async ({ keep }) =>
        database.transact(() => keep(database, 'at last')),
      )
      expect(kept).toEqual({ status: 'executed', response: 'at last' })
      const odd = charges.run('r-2', {}, async ({ keep }) =>
        database.transact(() => {
          database.exec('INSERT INTO charge VALUES (1)')
          return keep(database, Symbol())
        }),
      )
      await expect(odd).rejects.toMatchObject({ code: 'invalid-argument' })
      expect(taken()).toBe(0)
    }),
  )
})
