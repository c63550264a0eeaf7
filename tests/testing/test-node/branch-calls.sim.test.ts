import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { transactionalMessage } from '../../../src/api/messaging.ts'
import { crashAtEveryStep, type TestNode } from '../../../src/api/testing.ts'
import { branch, remoteBranch, saga, tcc } from '../../../src/api/transactions.ts'
import { userDatabase } from '../../scenarios/user-database.sim.ts'

const quiet = { observe: [] }

function createStock() {
  const connection = userDatabase()
  connection.prepare('CREATE TABLE stock AS SELECT 0 AS held, 0 AS sold').all()
  return {
    database: sqlite(connection as never),
    add: (held: number, sold: number) => () =>
      void connection
        .prepare(`UPDATE stock SET held = held + ${held}, sold = sold + ${sold}`)
        .all(),
    read: () => ({ ...connection.prepare('SELECT * FROM stock').all()[0] }),
  }
}

describe('crashAtEveryStep with remote branches', () => {
  it('crashes a TCC and its branch, and disturbs each request', async () => {
    const ends = new Set<string>()
    const { points } = await crashAtEveryStep(() => {
      const { database, add, read } = createStock()
      return {
        define(node: TestNode) {
          const reserve = branch(node, 'reserve', {
            database,
            try: add(1, 0),
            confirm: add(-1, 1),
            cancel: add(-1, 0),
          })
          return tcc<number>(node, 'place', { version: 1 }).step('stock', {
            remote: remoteBranch(reserve),
          })
        },
        run: (place) => place.run(1, { id: 'o1' }),
        check(_, { status }) {
          ends.add(status)
          expect(read()).toEqual({ held: 0, sold: status === 'committed' ? 1 : 0 })
        },
      }
    }, quiet)
    expect(ends.size).toBe(2)
    expect(points).toContain('after `reserve try` ran, before its result was stored')
    expect(points.filter((point) => point.includes('request to local:reserve'))).toHaveLength(8)
  })

  it.each(['saga', 'message'])('a %s takes effect once', async (kind) => {
    const { points } = await crashAtEveryStep(() => {
      const { database, add, read } = createStock()
      return {
        define(node: TestNode): () => Promise<unknown> {
          const remote = remoteBranch(
            branch(node, 'sell', { database, run: add(0, 1), compensate: add(0, -1) }),
          )
          const place = saga<number>(node, 'place', { version: 1 }).step('stock', { remote })
          const sold = transactionalMessage(node, 'sold', { to: remote, checkBack: () => 'commit' })
          return () =>
            kind === 'saga' ? place.run(1, { id: 'o1' }) : sold.send(1, () => {}, { id: 'o1' })
        },
        run: (begin) => begin(),
        check: () => expect(read()).toEqual({ held: 0, sold: 1 }),
      }
    }, quiet)
    expect(points).toContain('when the `action` request to local:sell was lost')
  })

  it.each([
    ['was lost', /^try confirm$/],
    ['lost its response', /^try try confirm$/],
    ['arrived twice', /^try try confirm$/],
    ['arrived late', /^cancel( try)+$/],
  ])('a failure names the request that %s', async (fault, expected) => {
    const received: string[] = []
    const only = `when the \`try\` request to rpc:stock ${fault}`
    async function stock({ operation }: { operation: string }) {
      received.push(operation)
      return { status: 'done', result: undefined } as const
    }
    const failure = crashAtEveryStep(
      () => ({
        define: (node: TestNode) =>
          tcc<number>(node, 'place', { version: 1 }).step('stock', { remote: remoteBranch(stock) }),
        run: (place) => place.run(1, { id: 'o1' }),
        check: () => false,
      }),
      { ...quiet, only },
    )
    await expect(failure).rejects.toMatchObject({
      point: only,
      message: expect.stringContaining(`check failed ${only}`),
    })
    expect(received.join(' ')).toMatch(expected)
  })
})
