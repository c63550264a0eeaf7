/** The result of a remote step is limited only by the room in its record. */
import { expect, it } from 'vitest'
import { saga, tcc, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { fakeRemote } from '../saga/fixtures.ts'

it.each(Object.entries({ tcc, saga, twoPhaseCommit }))(
  '%s keeps large results, and undoes a branch whose result does not fit',
  (_, define) =>
    withNode(async ({ node }) => {
      const result = 'x'.repeat(200_000)
      const remote = fakeRemote(...Array(20).fill(() => ({ status: 'done', result })))
      const place = define(node, 'place', { version: 1 })
        .step('a', { remote })
        .each('b', { remote, items: (items) => items })
      expect(await place.run([1])).toEqual({
        status: 'committed',
        results: { a: result, b: [result] },
      })
      remote.requests.length = 0
      expect(await place.run([1, 2, 3, 4])).toMatchObject({
        status: 'rolled-back',
        reason: expect.stringContaining('are kept'),
      })
      expect(remote.operations().match(/try|action/g)).toHaveLength(remote.requests.length / 2)
    })(),
)
