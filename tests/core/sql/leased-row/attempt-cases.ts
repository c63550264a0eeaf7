/**
 * The rows of idempotency keys and of workflow steps, when an attempt's transaction outlives the attempt.
 */
import { expect, test } from 'vitest'
import { workflow } from '../../../../src/api/jobs.ts'
import { idempotency } from '../../../../src/api/transactions.ts'
import { run, setUp } from './cases.ts'

export function attemptCases(place): void {
  test('the next worker ends the transaction of a step whose worker has gone', async () => {
    const [old, next] = [1, 2].map(() => setUp(place, { namespace: 'steps' }))
    const database = place.driver()
    // A frozen process does not react to its signal.
    const frozen = { ...database, transaction: (work) => database.transaction(work) }
    const define = ({ node }, own, work) =>
      workflow(node, 'credit', { ttlMs: 4_000 }, (_, flow) => flow.transaction('add', own, work))
    const thaws = []
    const credits = define(old, frozen, () => new Promise((resolve) => thaws.push(resolve)))
    await old.node.start()
    await credits.begin(null, { id: 'a' })
    await expect.poll(() => thaws).toHaveLength(1)
    await old.node.stop({ drainMs: 0 })
    const resumed = define(next, database, async () => 'next')
    await next.node.start()
    expect(await resumed.wait('a')).toMatchObject({ result: 'next' })
    thaws[0]('old')
  })

  test('a retry ends the transaction in which an earlier attempt has kept its response', async () => {
    const { node, begin, freeze } = setUp(place, { database: place.driver() })
    await begin((tx) => tx.query('CREATE TABLE charges (id INT PRIMARY KEY)')).commit()
    const charges = idempotency(node, 'charge', { ttlMs: 4_000 })
    const charge = (attempt) => async (tx) => {
      await run(tx, 'INSERT INTO charges VALUES (1)')
      await attempt.keep(tx, 'charged')
    }
    const frozen = []
    const first = charges.run('a', {}, async (attempt) => {
      frozen.push(await freeze(charge(attempt)))
      throw new Error('gave up')
    })
    await expect(first).rejects.toThrow('gave up')
    const second = await charges.run('a', {}, (attempt) => begin(charge(attempt)).commit())
    expect(second.status).toBe('executed')
    await expect(frozen[0].commit()).rejects.toThrow()
  })
}
