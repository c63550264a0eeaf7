/** The client of etcd on a real one: what the cases of the ports do not reach. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { type EngineServer, engineSuiteWith, etcdServer } from '../../../src/api/testing/engines.ts'
import { LeaseLostError } from '../../../src/core/errors/errors.ts'
import type { Lease } from '../../../src/core/ports/lease-store.ts'
import { type EtcdClient, etcdClient } from '../../../src/drivers/etcd/client.ts'
import { fenceCondition } from '../../../src/drivers/etcd/fence.ts'
import { type EtcdLeases, etcdLeases } from '../../../src/drivers/etcd/leases.ts'
import { HistoryGoneError } from '../../../src/drivers/etcd/protocol/watch.ts'

const engineSuite = engineSuiteWith(describe)
const runtime = nodeRuntime()

engineSuite('etcd', 'the client of etcd', () => {
  const namespace = `client-${runtime.identity.incarnation}`
  let server: EngineServer
  let client: EtcdClient
  let leases: EtcdLeases
  beforeAll(async () => {
    server = await etcdServer()
    client = etcdClient(runtime, [server.url])
    leases = etcdLeases(client, { namespace, runtime })
  })
  afterAll(async () => {
    await leases.close()
    client.close()
    await server.stop()
    await runtime.close()
  })

  const request = async (method: string, body: object): Promise<Record<string, unknown>> => {
    const options = { method: 'POST', body: JSON.stringify(body) }
    return (await fetch(new URL(`v3/${method}`, server.url), options)).json()
  }

  async function taken(name: string): Promise<Lease> {
    const attemptId = runtime.random.id('test')
    const { lease } = await leases.acquire({ name, ttlMs: 10_000, attemptId })
    if (lease) return lease
    throw new Error(`"${name}" is held`)
  }

  it('LE-2: your own transaction writes only while the lease is held', async () => {
    const lease = await taken('account')
    const { token = 0n } = lease
    const isHeld = await fenceCondition(client, namespace, token)
    const key = `${namespace}/balance`
    const write = { compare: [isHeld], success: [{ put: key, value: '5' }] }
    expect((await client.transact(write)).succeeded).toBe(true)
    await leases.release(lease)
    const next = await taken('account')
    expect((await client.transact(write)).succeeded).toBe(false)
    await expect(fenceCondition(client, namespace, token)).rejects.toBeInstanceOf(LeaseLostError)
    await leases.release(next)
  })

  it('LE-4: when etcd revokes all leases, holders are told, and the name is to be had again', async () => {
    const old = await taken('stuck')
    const { leases: all } = (await request('lease/leases', {})) as { leases: { ID: string }[] }
    await Promise.all(all.map(({ ID }) => request('lease/revoke', { ID })))
    const next = await taken('stuck')
    expect(next.token).toBeGreaterThan(old.token ?? 0n)
    await expect(leases.renew(old, 10_000)).rejects.toBeInstanceOf(LeaseLostError)
    expect(await leases.release(old)).toEqual({ held: false })
    expect(await leases.release(next)).toEqual({ held: true })
  })

  it('LE-5: a watch says when the changes it wants are no longer kept, and goes on from there', async () => {
    const key = `${namespace}/watched`
    const write = (value: string) =>
      client.transact({ compare: [], success: [{ put: key, value }] })
    const first = await write('1')
    const last = await write('2')
    await request('kv/compaction', { revision: String(last.revision) })
    const stopped = new AbortController()
    onTestFinished(() => stopped.abort())
    const old = client.watch({ key }, { revision: first.revision }, stopped.signal)
    await expect(old.next()).rejects.toBeInstanceOf(HistoryGoneError)
    const present = client.watch({ key }, { revision: last.revision + 1n }, stopped.signal)
    const news = present.next()
    const { revision } = await write('3')
    const { value } = await news
    expect(value).toMatchObject({ revision, put: [{ key, value: '3' }], deleted: [] })
  })
})
