/** Every feature that uses S3, on MinIO, with exactly the policy of the engine's page. */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { S3 } from '@aws-sdk/client-s3'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { jsonLines, mapReduce } from '../../../src/api/compute.ts'
import { lock } from '../../../src/api/coordination.ts'
import { backup } from '../../../src/api/data.ts'
import { s3 } from '../../../src/api/drivers/s3.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { logger } from '../../../src/api/observability.ts'
import { type EngineServer, engineSuiteWith, s3Server } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { freshFolder } from '../../features/recovery/backup/databases.ts'
import { s3Client } from './client.ts'

interface Statement {
  readonly Sid: string
  readonly Action: readonly string[]
}

const page = readFileSync(new URL('../../../docs/engines/s3.md', import.meta.url), 'utf8')
const policy: { Statement: Statement[] } = JSON.parse(/```json\n([^`]+)/.exec(page)?.[1] ?? '')
const without = (action: string) =>
  policy.Statement.map((one) => ({
    ...one,
    Action: one.Action.filter((other) => other !== action),
  })).filter(({ Action }) => Action.length > 0)

engineSuiteWith(describe, { controlled: true })('s3', 'the least rights in S3', () => {
  let server: EngineServer
  let root: S3
  beforeAll(async () => {
    server = await s3Server()
    root = s3Client(server.url)
    await root.createBucket({ Bucket: 'shop' })
    await root.putObject({
      Bucket: 'shop',
      Key: 'sales/1.jsonl',
      Body: '{"sku":"tea"}\n{"sku":"tea"}\n',
    })
  })
  afterAll(() => server.stop())

  /** A request to MinIO's other interfaces, as its administrator. */
  async function signed(
    signingService: string,
    method: string,
    target: string,
    type: string,
    body: string,
  ) {
    const url = new URL(target, new URL(server.url).origin)
    const digest = createHash('sha256').update(body).digest('hex')
    const { headers } = await (await root.config.signer()).sign(
      {
        method,
        body,
        protocol: 'http:',
        hostname: url.hostname,
        path: url.pathname,
        query: Object.fromEntries(url.searchParams),
        headers: { host: url.host, 'content-type': type, 'x-amz-content-sha256': digest },
      },
      { signingService },
    )
    const response = await fetch(url, { method, headers, body })
    const reply = await response.text()
    expect(response.status, reply).toBe(200)
    return reply
  }

  /** With temporary credentials that have only these permissions. */
  async function application(Statement: readonly Statement[]) {
    const Policy = JSON.stringify({ ...policy, Statement })
    const form = new URLSearchParams({ Action: 'AssumeRole', Version: '2011-06-15', Policy })
    const xml = await signed('sts', 'POST', '/', 'application/x-www-form-urlencoded', `${form}`)
    const field = (name: string) => new RegExp(`<${name}>([^<]+)`).exec(xml)?.[1] ?? ''
    const client = new S3({
      endpoint: new URL(server.url).origin,
      region: 'us-east-1',
      forcePathStyle: true,
      credentials: {
        accessKeyId: field('AccessKeyId'),
        secretAccessKey: field('SecretAccessKey'),
        sessionToken: field('SessionToken'),
      },
    })
    const bucket = s3(client, { bucket: 'shop' })
    const folder = freshFolder()
    const warnings: string[] = []
    const keep = (...parts: unknown[]) => void warnings.push(JSON.stringify(parts))
    const observe = [logger({ debug() {}, info() {}, warn: keep, error: keep })]
    const node = holdfast({
      namespace: 'shop',
      otherwise: sqlite(join(folder, 'node.db')),
      observe,
    })
    const locks = holdfast({ namespace: 'shop', leases: bucket, observe })
    onTestFinished(async () => void (await Promise.all([node.stop({ drainMs: 0 }), locks.stop()])))
    function backedUp(name: string) {
      const own = new DatabaseSync(join(folder, 'orders.db'))
      own.exec(
        'PRAGMA journal_mode = WAL; PRAGMA busy_timeout = 5000; CREATE TABLE orders AS SELECT 7 id',
      )
      const timing = { everyMs: 86_400_000, retainMs: 86_400_000, logEveryMs: 200 }
      return backup(node, name, { from: sqlite(own), to: bucket, ...timing })
    }
    const reports = lock(locks, 'report', { ttlMs: 30_000 })
    return { client, bucket, node, folder, warnings, backedUp, reports }
  }

  it('locks need only their own statement', async () => {
    const { client, reports, warnings } = await application(
      policy.Statement.filter(({ Sid }) => Sid === 'Locks'),
    )
    await expect(client.listObjectsV2({ Bucket: 'shop' })).rejects.toThrow('Access Denied')
    expect(await reports.run('monday', () => 1)).toBe(1)
    expect(await reports.run('monday', () => 2)).toBe(2)
    expect(warnings).toEqual([])
  })

  it('a backup is restored, and a job reads, shuffles and cleans up', async () => {
    const { node, bucket, folder, backedUp, warnings } = await application(policy.Statement)
    const nightly = backedUp('orders')
    const sold = mapReduce(node, 'sold', {
      from: bucket,
      shuffle: bucket,
      map: ({ sku }: { sku: string }) => [[sku, 1]],
      reduce: (_, ones: Iterable<number>) => [...ones].length,
    })
    await node.start()
    const into = join(folder, 'restored.db')
    await nightly.restore({ into, at: await nightly.wait() })
    expect(new DatabaseSync(into).prepare('SELECT id FROM orders').get()).toMatchObject({ id: 7 })
    const results: unknown[] = []
    for await (const pair of await sold.run(jsonLines('sales/*.jsonl'), { id: '1' }))
      results.push(pair)
    expect(results).toEqual([['tea', 2]])
    const store = await bucket.objectStore()
    expect(await store.get('holdfast/backups/absent')).toBeUndefined()
    await store.delete('holdfast/backups/absent')
    expect(warnings).toEqual([])
  })

  it.each(['s3:GetObject', 's3:PutObject'])('a lock names the missing %s', async (action) => {
    const { reports } = await application(without(action))
    await expect(reports.tryAcquire('tuesday')).rejects.toMatchObject({
      code: 'configuration',
      message: expect.stringContaining(`expected the permission ${action}`),
    })
  })

  it.each(['s3:GetObject', 's3:PutObject'])('a backup warns of the missing %s', async (action) => {
    const { node, backedUp, warnings } = await application(without(action))
    backedUp(action.slice(3))
    await node.start()
    await expect
      .poll(() => warnings.join(), { timeout: 30_000 })
      .toContain(`expected the permission ${action}`)
  })

  it('a backup does not start without s3:ListBucket', async () => {
    const { node, backedUp } = await application(without('s3:ListBucket'))
    backedUp('unlisted')
    await expect(node.start()).rejects.toThrow('expected the permission s3:ListBucket')
  })

  it('a quota is a limit, and a backup warns of it', async () => {
    const { node, bucket, backedUp, warnings } = await application(policy.Statement)
    const quota = JSON.stringify({ quota: 1, size: 1, quotatype: 'hard' })
    await signed(
      's3',
      'PUT',
      '/minio/admin/v3/set-bucket-quota?bucket=shop',
      'application/json',
      quota,
    )
    const store = await bucket.objectStore()
    await expect(store.create('holdfast/backups/large', new Uint8Array(99))).rejects.toMatchObject({
      code: 'limit-exceeded',
    })
    backedUp('full')
    await node.start()
    await expect.poll(() => warnings.join(), { timeout: 30_000 }).toContain('quota exceeded')
  })
})
