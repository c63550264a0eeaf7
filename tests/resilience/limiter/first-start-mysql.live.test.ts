/** MySQL and MariaDB create their tables on first use, which can take longer than a limiter waits for a decision. */
import { setTimeout } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { mysql } from 'holdfast/drivers/mysql'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { engineSuiteWith, mariadbServer, mysqlServer } from 'holdfast/testing/engines'
import { createConnection } from 'mysql2/promise'
import { describe, expect, test } from 'vitest'

for (const [engine, start] of [
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuiteWith(describe, { controlled: true })(engine, `a first start on ${engine}`, () => {
    test('a slow migration is no outage of the limiter', async () => {
      await using server = await start()
      await using node = holdfast({ namespace: 'live', otherwise: mysql(server.url), observe: [] })
      const rate = tokenBucket({ count: 1, everyMs: 3_600_000 })
      const logins = limiter(node, 'logins', { rate, outage: 'allow' })
      const backup = await createConnection(server.url)
      await backup.query('FLUSH TABLES WITH READ LOCK')
      const backedUp = setTimeout(1_200).then(() => backup.end())
      await node.start()
      const decisions = [await logins.take('ann'), await logins.take('ann')]
      await backedUp
      expect(decisions).toMatchObject([{ allowed: true }, { allowed: false }])
    })
  })
}
