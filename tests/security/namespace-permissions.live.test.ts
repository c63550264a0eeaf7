/** The check for the owner of a name needs no permissions beyond those of the feature. */
import { Redis } from 'ioredis'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { redis } from '../../src/api/drivers/redis.ts'
import { engineSuiteWith, postgresServer, redisServer } from '../../src/api/testing/engines.ts'
import { auditLog } from '../../src/features/events/audit-log/audit-log.ts'
import { holdfast } from '../../src/index.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const nodeOf = (namespace: string, engines: object) =>
  holdfast({ namespace, secrets: ['s'.repeat(32)], observe: [], ...engines })

engineSuite('postgres', 'on Postgres', () => {
  it('an account that only reads can verify an audit log whose name has no owner yet', async () => {
    await using server = await postgresServer()
    await using writer = nodeOf('other', { otherwise: postgres(server.url) })
    auditLog(writer, 'changes')
    await writer.start()
    await (await writer.port('records')).get('a', 'b')
    const admin = new pg.Client(server.url)
    await admin.connect()
    await admin.query(`
      CREATE ROLE one_table LOGIN PASSWORD 'test'; GRANT SELECT ON holdfast_audit, holdfast_audit_head TO one_table;
      CREATE ROLE reader LOGIN PASSWORD 'test' IN ROLE pg_read_all_data`)
    await admin.end()
    for (const username of ['one_table', 'reader']) {
      const { href } = Object.assign(new URL(server.url), { username, password: 'test' })
      for (const namespace of ['shop', 'shop/eu']) {
        await using node = nodeOf(namespace, { database: postgres(href) })
        const verdict = await auditLog(node, 'changes').verify()
        expect(verdict.brokenAt).toBeUndefined()
      }
    }
  })
})

engineSuite('redis', 'on Redis', () => {
  it('an account that has only the keys of its namespace continues', async () => {
    await using server = await redisServer()
    const admin = new Redis(server.url)
    await admin.call('ACL', 'SETUSER', 'eu', 'on', '>test', '~*shop/eu*', '&*', '+@all')
    admin.disconnect()
    const { href } = Object.assign(new URL(server.url), { username: 'eu', password: 'test' })
    await using node = nodeOf('shop/eu', { otherwise: redis(href) })
    await expect(node.nameClaims?.claim('shards', 'orders')).resolves.toBeUndefined()
  })
})
