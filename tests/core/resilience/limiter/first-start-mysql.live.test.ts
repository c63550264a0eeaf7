/** MySQL and MariaDB create their tables on first use, which can take longer than a limiter waits for a decision. */
import { setTimeout } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { mysql } from 'holdfast/drivers/mysql'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { engineSuiteWith, mariadbServer, mysqlServer } from 'holdfast/testing/engines'
import { createConnection } from 'mysql2/promise'
import { describe, expect, test } from 'vitest'
import { outageRetryMs } from '../../../../src/core/resilience/limiter/outage.ts'

function loginsOn(url) {
  const events = []
  const observe = [{ event: (name) => events.push(name) }]
  const node = holdfast({ namespace: 'live', otherwise: mysql(url), observe })
  const rate = tokenBucket({ count: 1, everyMs: 3_600_000 })
  return { node, events, logins: limiter(node, 'logins', { rate, outage: 'allow' }) }
}

for (const [engine, start] of [
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuiteWith(describe, { controlled: true })(engine, `a first start on ${engine}`, () => {
    test.each(['up', 'down'])(
      'a slow migration is no outage if the server is %s at the start',
      async (state) => {
        await using server = await start()
        const { node, events, logins } = loginsOn(server.url)
        await using _ = node
        if (state === 'down') {
          await server.kill()
          await node.start()
          expect.soft(events).toContain('ratesLost')
          await Promise.all([server.restart(), setTimeout(outageRetryMs + 10)])
        }
        const backup = await createConnection(server.url)
        await backup.query('FLUSH TABLES WITH READ LOCK')
        const backedUp = setTimeout(1_200).then(() => backup.end())
        await node.start()
        const decisions = [await logins.take('ann'), await logins.take('ann')]
        await backedUp
        expect(decisions).toMatchObject([{ allowed: true }, { allowed: false }])
      },
    )

    test('a wrong password is reported at the start, and fails only the calls', async () => {
      await using server = await start()
      const { node, events, logins } = loginsOn(
        Object.assign(new URL(server.url), { password: 'wrong' }).href,
      )
      await using _ = node
      await node.start()
      expect.soft(events).toContain('ratesLost')
      await expect(logins.take('ann')).rejects.toMatchObject({ outcome: 'invalid' })
    })
  })
}
