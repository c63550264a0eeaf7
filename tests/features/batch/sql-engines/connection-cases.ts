/** Spark Connect with tokens, TLS and lost connections. */
import { once } from 'node:events'
import { type AddressInfo, connect } from 'node:net'
import { createServer } from 'node:tls'
import { inspect } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { spark, sqlJob } from '../../../../src/api/compute.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { certificateAuthority, cutter } from '../../../../src/api/testing/engines.ts'
import { concatFields, nested, text } from '../../../../src/core/runtime/framing/protobuf.ts'
import { openChannel } from '../../../../src/features/batch/spark/grpc-channel.ts'
import { execute, type SparkClient } from '../../../../src/features/batch/spark/spark-execution.ts'
import { parseSparkUrl } from '../../../../src/features/batch/spark/spark-url.ts'
import { listed } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { startedNode } from '../map-reduce/fixture.ts'
import { range, rowsOf } from './engine-cases.ts'

export const token = 's3cret'
const slowly = (seconds: number) => `reflect('java.lang.Thread', 'sleep', ${seconds}000L)`

export function connectionCases(url: () => string): void {
  const plain = () => url().replace(/\/;.*/, '')
  async function proxied(reconnectMs = 60_000) {
    const proxy = await cutter(plain())
    onTestFinished(() => proxy.close())
    return { proxy, engine: spark(`sc://127.0.0.1:${proxy.port}`, { token, reconnectMs }) }
  }
  async function newTable(): Promise<string> {
    const table = `writes_${Date.now()}`
    await rowsOf(spark(url()), `create table ${table} (n string) using parquet`)
    return table
  }

  it('SQL-8: a token is sent, and a wrong one is invalid and never shown', async () => {
    const renewed = spark(plain(), { token: async () => token })
    expect(await rowsOf(renewed, 'select 1 as n')).toEqual([{ n: 1 }])
    for (const wrong of [plain(), `${plain()}/;token=wrong-token`]) {
      const error = await rowsOf(spark(wrong), 'drop table absent').catch((thrown) => thrown)
      expect(error).toMatchObject({ code: 'configuration', outcome: 'invalid' })
      expect(inspect(error, { depth: 9 })).not.toContain('wrong-token')
    }
  })

  it('SQL-8: a session that Spark has closed is replaced', async () => {
    const client: SparkClient = {
      ...parseSparkUrl(url()),
      isSecure: false,
      tls: undefined,
      settings: {},
      silenceMs: 30_000,
      reconnectMs: 60_000,
      isSessionGiven: false,
      userId: 'test',
      clientType: 'test',
    }
    const select = () => listed(execute(client, { sql: 'select 1 as n' }, {}))
    await select()
    const closed = client.sessionId
    const channel = await openChannel(client)
    onTestFinished(channel.close)
    await listed(
      channel.call('ReleaseSession', concatFields([text(1, closed), nested(2, text(1, 'test'))])),
    )
    expect(await select()).toEqual([[{ n: 1 }]])
    expect(client.sessionId).not.toBe(closed)
  })

  it('SQL-8: TLS verifies the server, and can show a client certificate', async () => {
    const authority = certificateAuthority()
    const own = { ...authority.issue(['127.0.0.1']), ALPNProtocols: ['h2'], requestCert: true }
    const front = createServer(own, (client) => {
      const server = connect(Number(new URL(plain()).port), '127.0.0.1')
      client.on('error', () => server.destroy()).on('close', () => server.destroy())
      server.on('error', () => client.destroy())
      client.pipe(server).pipe(client)
    }).listen(0, '127.0.0.1')
    await once(front, 'listening')
    onTestFinished(() => void front.close())
    const secure = `sc://127.0.0.1:${(front.address() as AddressInfo).port}/;use_ssl=true;token=${token}`
    const trusting = spark(secure, { tls: authority.issue(['client']) })
    expect(await rowsOf(trusting, 'select 1 as n')).toEqual([{ n: 1 }])
    for (const options of [{}, { tls: certificateAuthority().issue(['client']) }]) {
      await expect(rowsOf(spark(secure, options), 'select 1')).rejects.toMatchObject({
        code: 'configuration',
        message: expect.stringMatching(/TLS .* certificate/),
      })
    }
  })

  it('SQL-8: after lost connections each row arrives once, in order', async () => {
    const { proxy, engine } = await proxied()
    const sql = `select id, repeat('x', 100) as text from ${range(400_000)}`
    const failures: Error[] = []
    let next = 0n
    let batches = 0
    for await (const rows of engine.query(
      { sql },
      { reconnecting: (error) => failures.push(error) },
    )) {
      for (const { id } of rows) if (id !== next++) expect.fail(`${id} is out of order`)
      if (batches++ % 50 === 0) proxy.reset()
    }
    expect(next).toBe(400_000n)
    expect(failures.length).toBeGreaterThan(1)
  })

  it('SQL-8: a connection that falls silent is replaced', async () => {
    const { proxy, engine } = await proxied(10_000)
    let hasHeld = false
    function progress(): void {
      if (hasHeld) return
      hasHeld = true
      proxy.hold('replies')
      setTimeout(() => proxy.heal(), 7_000)
    }
    const rows = await rowsOf(engine, `select id, ${slowly(6)} as slept from ${range(1)}`, [], {
      progress,
    })
    expect(hasHeld).toBe(true)
    expect(rows).toMatchObject([{ id: 0n }])
  })

  it('SQL-4: a write whose connection breaks is reattached, and applied once', async () => {
    const table = await newTable()
    const { proxy, engine } = await proxied()
    let failures = 0
    await rowsOf(engine, `insert into ${table} select ${slowly(6)} from ${range(1)}`, [], {
      progress: () => failures === 0 && proxy.reset(),
      reconnecting: () => failures++,
    })
    expect(failures).toBeGreaterThan(0)
    expect(await rowsOf(engine, `select count(*) as n from ${table}`)).toEqual([{ n: 1n }])
  })

  it('SQL-4: a write that cannot be reattached ends as unknown, and one that was not sent is retried', async () => {
    const table = await newTable()
    const { proxy, engine } = await proxied(1_000)
    const { node, folder } = await startedNode()
    const jobs = sqlJob(node, 'writes', { engine, shuffle: files(folder) })
    proxy.cut()
    const { id } = await jobs.begin(`insert into ${table} select ${slowly(15)} from ${range(1)}`)
    const step = async () => (await jobs.find(id))?.steps[0]
    await expect.poll(async () => (await step())?.error).toMatch(/is unavailable/)
    proxy.heal()
    await expect.poll(async () => (await step())?.status, { timeout: 90_000 }).toMatch(/% done/)
    proxy.cut()
    await expect(jobs.wait(id)).rejects.toMatchObject({ code: 'outcome-unknown' })
    proxy.heal()
    const count = async () => listed(await jobs.run(`select count(*) as n from ${table}`))
    await expect.poll(count, { timeout: 90_000, interval: 2_000 }).toEqual([{ n: 1n }])
  })
}
