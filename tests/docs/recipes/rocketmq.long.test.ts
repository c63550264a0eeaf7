/** The guide's recipes for RocketMQ, on the real server and with Apache's client. */
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { connect } from 'node:net'
import { join } from 'node:path'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { freePorts } from '../../../src/testing/engines/ports.ts'
import { dataFolder } from '../../../src/testing/engines/workspace.ts'
import { installedTool } from '../../package/installed-package.ts'
import { compileJava, patiently, Recipe, startOnLoopback } from './recipe.ts'

const client = 'rocketmq-client-nodejs'

async function rocketmqServer() {
  const [nameServer, broker, port] = await freePorts(3)
  const folder = dataFolder('rocketmq')
  const source = join(import.meta.dirname, 'RocketmqServer.java')
  const java = await compileJava('rocketmq', folder, [source])
  const proxy = {
    proxyMode: 'local',
    grpcServerPort: port,
    localServeAddr: '127.0.0.1',
    namesrvAddr: `127.0.0.1:${nameServer}`,
    enablePrintJstack: false,
  }
  writeFileSync(join(folder, 'proxy.json'), JSON.stringify(proxy))
  mkdirSync(join(folder, 'META-INF/service'), { recursive: true })
  writeFileSync(
    join(folder, 'META-INF/service/org.apache.rocketmq.store.ha.HAService'),
    'RocketmqServer$WithoutReplication',
  )
  return startOnLoopback({
    name: 'rocketmq',
    url: `127.0.0.1:${port}`,
    port,
    folder,
    file: 'java',
    args: [
      ...java,
      '--add-opens=java.base/java.nio=ALL-UNNAMED',
      '--add-opens=java.base/sun.nio.ch=ALL-UNNAMED',
      '--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED',
      '-Dcom.rocketmq.proxy.configPath=proxy.json',
      'RocketmqServer',
      ...[nameServer, broker, port].map(String),
    ],
    async isReady() {
      const socket = connect(port, '127.0.0.1')
      await once(socket, 'connect').finally(() => socket.destroy())
      return true
    },
  })
}

engineSuiteWith(describe, { controlled: true })(['rocketmq', 'postgres'], 'RocketMQ', () => {
  it('bills each committed order once, through repeats, a failed handler and a crash of the broker', async () => {
    const recipe = new Recipe('docs/guides/messaging/rocketmq.md')
    recipe.link(client, join(installedTool(`${client}@1.0.8`), client))
    const database = await postgresServer()
    onTestFinished(() => database.stop())
    const server = await rocketmqServer()
    onTestFinished(() => server.stop())
    const pool = new pg.Pool({ connectionString: database.url })
    onTestFinished(() => pool.end())
    await pool.query(`
      CREATE TABLE orders (id int PRIMARY KEY, item text NOT NULL);
      CREATE TABLE invoices (order_id int, CONSTRAINT held CHECK (order_id <> 3))`)
    const billed = async () =>
      (await pool.query('SELECT order_id FROM invoices ORDER BY 1')).rows.map((row) => row.order_id)
    vi.stubEnv('ROCKETMQ_PROXY', server.url)
    vi.stubEnv('DATABASE_URL', database.url)
    vi.stubEnv('HOME', recipe.folder) // for the client's log

    // The first response is lost, so the relay sends its message twice.
    const { Producer, SimpleConsumer } = createRequire(recipe.path('orders.mjs'))(client)
    const { send } = Producer.prototype
    vi.spyOn(Producer.prototype, 'send').mockImplementationOnce(async function (message) {
      await send.call(this, message)
      throw new Error('the response was lost')
    })
    const acks = vi.spyOn(SimpleConsumer.prototype, 'ack')
    const billing = await import(recipe.path('billing.mjs'))
    const orders = await import(recipe.path('orders.mjs'))
    await orders.placeOrder({ id: 1, item: 'soap' })
    await expect.poll(() => acks.mock.calls.length, patiently).toBe(2)
    expect(await billed()).toEqual([1])

    await expect(orders.placeOrder({ id: 2, item: null })).rejects.toThrow('not-null')
    const errors = vi.spyOn(console, 'error').mockImplementation(() => {})
    await orders.placeOrder({ id: 3, item: 'tea' })
    await expect.poll(() => String(errors.mock.calls), patiently).toContain('"held"')
    await pool.query('ALTER TABLE invoices DROP CONSTRAINT held')
    await expect.poll(billed, patiently).toEqual([1, 3])

    await server.kill()
    await orders.placeOrder({ id: 4, item: 'milk' })
    await server.restart()
    await expect.poll(billed, patiently).toEqual([1, 3, 4])
    await Promise.all([orders.stop(), billing.stop()])
    expect(await billed()).toEqual([1, 3, 4])
  }, 900_000)
})
