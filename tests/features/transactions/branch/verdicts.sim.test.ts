/** The caller and the callee agree on whether a branch took effect, and with what input. */

import { expect, expectTypeOf, it, vi } from 'vitest'
import { z } from 'zod'
import { branch, type LocalBranch, remoteBranch } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { markCrossed } from '../../../../src/core/errors/inner-outcome.ts'
import { httpEndpoint } from '../../../../src/features/transactions/remote/endpoint.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { fakeServices } from '../coordinator/fake-services.ts'
import { caller, shelf } from './fixture.ts'

it(
  'a 200 that a fetch has decompressed is a success',
  withNode(async ({ node }) => {
    const headers = { 'content-encoding': 'gzip' }
    const fetch = async () => new Response('SUCCESS', { headers })
    const send = caller(node, remoteBranch('http://127.0.0.1/', { fetch }))
    expect(await send('try', 'a')).toMatchObject({ status: 'done' })
  }),
)

it(
  'a result that reads as a refusal is not committed',
  withNode(async ({ node }) => {
    const { database, move, read } = shelf(node)
    const take = branch(node, 'take', {
      database,
      run: () => move(-1) ?? { dtm_result: 'FAILURE' },
    })
    await expect(caller(node, remoteBranch(take), 'saga')('action', 'a')).rejects.toThrow('refuse(')
    expect(read()).toEqual([10, 0])
  }),
)

it(
  'a refusal that escapes from a call in the handler is in doubt, also for a repeat',
  withNode(async ({ node }) => {
    const take = branch(node, 'take', {
      database: shelf(node).database,
      run() {
        throw markCrossed(refuse('no van'))
      },
    })
    const fetch = (url, init) => take.fetch(new Request(url, init))
    const send = caller(node, remoteBranch('http://127.0.0.1/', { fetch }), 'saga')
    const response = { status: 'refused', reason: 'no van', isInDoubt: true }
    expect([await send('action', 'a'), await send('action', 'a')]).toEqual([response, response])
  }),
)

it(
  'a refusal is remembered although its transaction cannot commit',
  withNode(async ({ node }) => {
    const { database } = shelf(node)
    const transaction = database.transaction.bind(database)
    vi.spyOn(database, 'transaction').mockImplementationOnce((work, options) =>
      transaction((tx) => {
        work(tx)
        throw new Error('a statement has failed')
      }, options),
    )
    const run = vi.fn(() => refuse('taken'))
    const send = caller(node, remoteBranch(branch(node, 'take', { database, run })), 'saga')
    for (const _ of [1, 2])
      expect(await send('action', 'a')).toEqual({
        status: 'refused',
        reason: 'taken',
        isFinal: true,
      })
    expect(run).toHaveBeenCalledOnce()
  }),
)

it(
  'refuses input that JSON would lose',
  withNode(async (fixture) => {
    const { node } = await fakeServices(fixture)
    const sending = caller(node, remoteBranch('http://127.0.0.1/'))('try', 'a', {
      tags: new Set([1]),
    })
    await expect(sending).rejects.toThrow('has a Set at tags')
    await node.stop()
  }),
)

it(
  'callers send what the schema takes',
  withNode(async ({ node }) => {
    const { database } = shelf(node)
    const input = z.string().transform(Number)
    const parsed = branch(node, 'parsed', { database, input, run: (units) => units })
    expectTypeOf(parsed).toEqualTypeOf<LocalBranch<string, number>>()
    const plain = branch(node, 'plain', { database, run: (units: number) => units })
    expectTypeOf(plain).toEqualTypeOf<LocalBranch<number, number>>()
  }),
)

it.each([
  ['text', '2', 12],
  ['JSON', '4', '12'],
])('reads the string that a %s parser has left', async (_, length, body) => {
  const serve = vi.fn(async () => ({ status: 200, body: null }))
  const headers = { 'content-type': 'application/json', 'content-length': length }
  const response = { headersSent: false, writeHead() {}, end() {} }
  await httpEndpoint(serve).handle({ method: 'POST', headers, body: '12' }, response)
  expect(serve).toHaveBeenCalledWith(expect.objectContaining({ body }))
})
