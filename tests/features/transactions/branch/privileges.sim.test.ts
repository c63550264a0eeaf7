/** A branch whose database user may not create tables. */
import { expect, it } from 'vitest'
import { branch, remoteBranch } from '../../../../src/api/transactions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { caller } from './fixture.ts'

const denied = Object.assign(new Error('permission denied for schema public'), { code: '42501' })

it.each([
  ['a client', denied],
  ['an ORM', new Error('Failed query', { cause: denied })],
])('names the remedy after one attempt through %s', (_, error) =>
  withNode(async ({ node }) => {
    let attempts = 0
    async function ask(text: string) {
      if (!/CREATE TABLE/i.test(text)) return []
      attempts += 1
      throw error
    }
    const session = async () => ({ ask, release() {} })
    const database = { dialect: 'postgres', session, transaction() {} } as never
    const take = branch(node, 'take', { database, run() {} })
    await expect(caller(node, remoteBranch(take), 'saga')('action', 'a')).rejects.toThrow(
      /holdfast migrate.*may change the schema.*permission denied/,
    )
    expect(attempts).toBe(1)
  })(),
)
