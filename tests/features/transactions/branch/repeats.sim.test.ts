import { expect, it, vi } from 'vitest'
import { branch, remoteBranch } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sqliteDatabase } from '../../../../src/drivers/sqlite/sql-database.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { caller, shelf } from './fixture.ts'

for (const protocol of ['saga', 'msg'] as const) {
  it(
    `${protocol} on a sqliteDatabase: the marker decides a repeat, whatever the handler says then`,
    withNode(async ({ node }) => {
      const database = await sqliteDatabase(node, { path: '/shelf.db', migrations: [] })
      const [run, compensate] = [vi.fn(), vi.fn().mockRejectedValue(new Error('no such hold'))]
      const take = branch(node, 'take', { database, run, compensate })
      const send = caller(node, remoteBranch(take), protocol)
      run.mockRejectedValue(refuse('sold out'))
      expect(await send('action', 'a')).toMatchObject({ status: 'refused', reason: 'sold out' })
      run.mockResolvedValue([{ sql: 'SELECT 1' }])
      expect((await send('action', 'a')).status).toBe(protocol === 'msg' ? 'done' : 'refused')
      await send('action', 'b')
      for (const error of [refuse('sold out'), new Error('it exists')]) {
        run.mockRejectedValue(error)
        expect((await send('action', 'b')).status).toBe('done')
      }
      await expect(send('action', 'c')).rejects.toThrow('it exists')
      if (protocol === 'msg') return
      expect((await send('compensate', 'c')).status).toBe('done')
      await expect(send('compensate', 'b')).rejects.toThrow('no such hold')
    }),
  )
}

it(
  'a message is applied although its handler returns a row that is not JSON',
  withNode(async ({ node }) => {
    const take = branch(node, 'take', { database: shelf(node).database, run: () => ({ id: 1n }) })
    expect((await caller(node, remoteBranch(take), 'msg')('action', 'a')).status).toBe('done')
  }),
)
