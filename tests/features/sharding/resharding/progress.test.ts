/** What a resharding reports while it runs, in virtual time. */
import { expect, it } from 'vitest'
import { byHash, shards } from '../../../../src/api/data.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

const table = 'CREATE TABLE visits (user_id INT, id INT, PRIMARY KEY (user_id, id))'
const fill = `WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 12000)
  INSERT INTO visits SELECT 7, n FROM numbers`
const layout = { placement: byHash({ buckets: 1 }), tables: { visits: 'user_id' } }

it.each([
  ['is silent', /"b" answers slowly/, (wait: () => Promise<void>) => wait()],
  ['is down', /"b" is unavailable: no route/, () => Promise.reject(new Error('no route'))],
])('reports its rows, and warns while the target %s', (_, reason, misbehave) =>
  withNode(async ({ another }) => {
    const warnings: unknown[] = []
    const event = (name: string, fields: unknown) =>
      void (name === 'reshardingStalled' && warnings.push(fields))
    const node = another({ observe: [{ event }] })
    const { timers } = node.runtime
    const [source, target] = [userDatabase(table), userDatabase(table)]
    source.exec(fill)
    const [a, b] = [sqlite(source), sqlite(target)]
    let isRepaired = false
    async function session() {
      await sleep(timers, 500)
      if (
        !isRepaired &&
        target.prepare('SELECT 1 FROM visits LIMIT 1 OFFSET 5000').all().length > 0
      )
        await misbehave(() => sleep(timers, 25_000))
      return b.session()
    }
    await shards(another(), 'visits', { ...layout, databases: { a } }).each(() => {})
    const { resharding } = shards(node, 'visits', {
      ...layout,
      databases: { a, b: { ...b, session } },
    })
    await node.start()
    await resharding.begin({ databases: ['b'], pauseMaxMs: 10_000 }, { id: 'grow' })
    for (let seconds = 0; warnings.length === 0 && seconds < 300; seconds++)
      await sleep(timers, 1_000)
    expect(warnings).toMatchObject([{ id: 'grow', reason: expect.stringMatching(reason) }])
    const [step] = (await resharding.find('grow'))?.steps ?? []
    expect(step?.keyInProgress).toBe('7')
    expect(step?.rowsCopied).toBeGreaterThan(0)

    isRepaired = true
    expect(await resharding.wait('grow')).toEqual({ status: 'committed' })
    const [last] = (await resharding.find('grow'))?.steps ?? []
    expect(last?.rowsCopied).toBeGreaterThanOrEqual(12_000)
    expect([last?.keyInProgress, warnings.length]).toEqual([undefined, 1])
    await node.stop()
  })(),
)
