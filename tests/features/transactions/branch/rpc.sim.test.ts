/** Branches over RPC follow the same rules as over HTTP. */
import { expect, it, vi } from 'vitest'
import { client, procedure, service } from '../../../../src/api/services.ts'
import {
  type BranchCall,
  type BranchResponse,
  remoteBranch,
  saga,
} from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { caller } from './fixture.ts'

const done = async () => ({ status: 'done', result: undefined }) as const

it(
  'the refusal of an interceptor does not roll back a pivot that may have taken effect',
  withNode(async ({ node }) => {
    const charge = vi
      .fn(done)
      .mockRejectedValueOnce(new Error('the response was lost'))
      .mockRejectedValueOnce(refuse('the token has expired'))
    const step = { remote: remoteBranch(charge), pivot: true, refusalIsFinal: true }
    const end = await saga(node, 'place', { version: 1 }).step('pay', step).run(1)
    expect(end.status).toBe('committed')
  }),
)

it(
  'the address names the service, because recovery finds a branch by it',
  withNode(async ({ node }) => {
    const procedures = { take: procedure<BranchCall, BranchResponse>() }
    const { take } = client(node, service('stock', { procedures }), { timeoutMs: 1_000 })
    expect(remoteBranch(take).addressOf('xa', 'action')).toBe('rpc:stock/take')
  }),
)

it(
  'reports input that JSON would lose',
  withNode(async ({ another }) => {
    const send = caller(another(), remoteBranch(done))
    await expect(send('try', 'a', { tags: new Set([1]) })).rejects.toThrow('a Set at tags')
  }),
)
