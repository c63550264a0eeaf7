/** Every lease case on a real object store, over the AWS client, and what the driver refuses at start. */
import { describe, expect, it } from 'vitest'
import { cutter, engineSuiteWith, s3Server } from '../../../src/api/testing/engines.ts'
import { type S3Client, s3Objects } from '../../../src/drivers/s3/client.ts'
import { s3 } from '../../../src/drivers/s3/driver.ts'
import { fencedObject } from '../../../src/drivers/s3/fenced-object.ts'
import { s3Leases } from '../../../src/drivers/s3/leases.ts'
import { holdfast } from '../../../src/index.ts'
import type { LeaseCase } from '../../../src/testing/conformance/leases/lease-fixture.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'
import { conformsLive } from '../../../tests/drivers/live-conformance.ts'
import { s3Client } from './client.ts'

/** An acquisition reads before it writes. The reply that a case loses must be that of the write. */
let beforeWrite: (() => void) | undefined
const losingWrites = (one: LeaseCase): LeaseCase => ({
  ...one,
  run({ network, ...fixture }) {
    if (!network) return one.run(fixture)
    const hold = (): void => {
      beforeWrite = () => network.hold('replies')
    }
    return one.run({ ...fixture, network: { ...network, hold } })
  },
})
const watched = (client: S3Client): S3Client => ({
  getObject: (input) => client.getObject(input),
  putObject(input) {
    beforeWrite?.()
    beforeWrite = undefined
    return client.putObject(input)
  },
})

conformsLive(
  {
    engine: 's3',
    title: 'leases in S3',
    clients: { '@aws-sdk/client-s3': (url) => ({ client: s3Client(url), end: async () => {} }) },
    open: (client, runtime, namespace) => ({
      store: s3Leases(
        s3Objects(watched(client), 'holdfast', { timeoutMs: 10_000, timers: runtime.timers }),
        { namespace, runtime },
      ),
      close: () => client.destroy(),
    }),
  },
  leaseStoreCases.map(losingWrites),
)

engineSuiteWith(describe, { controlled: true })('s3', 'the S3 driver', () => {
  it('refuses a bucket that is not there, and a gateway that drops a precondition', async () => {
    await using server = await s3Server()
    const client = s3Client(server.url)
    async function open(over: S3Client, bucket = 'holdfast'): Promise<void> {
      await using node = holdfast({ namespace: 'test', leases: s3(over, { bucket }) })
      await node.port('leases')
    }
    const without = (condition: string): S3Client => ({
      getObject: (input) => client.getObject(input),
      putObject: (input) => client.putObject({ ...input, [condition]: undefined }),
    })
    await expect(open(without('IfMatch'))).rejects.toThrow('ignores If-Match on writes')
    await expect(open(without('IfNoneMatch'))).rejects.toThrow('ignores If-None-Match on writes')
    await expect(open(client, 'absent')).rejects.toThrow('bucket "absent"')
    await open(client)
  })

  it.each(['close', 'reset'] as const)(
    'G-8: a write that was applied is not called refused because its repeat was (%s)',
    async (fault) => {
      await using server = await s3Server()
      await using proxy = await cutter(server.url)
      const client = watched(s3Client(proxy.url))
      const place = { bucket: 'holdfast', key: 'a' }
      await fencedObject(client, { ...place, key: 'after the probe', token: 1n }).get()
      beforeWrite = () => proxy.hold('replies')
      const old = fencedObject(client, { ...place, token: 1n })
      const heard = old.set('one').catch((error: unknown) => error)
      const direct = s3Client(server.url)
      await expect
        .poll(() => s3Objects(direct, 'holdfast', { timeoutMs: 60_000 }).get('a'), {
          timeout: 60_000,
        })
        .toBeDefined()
      expect(await fencedObject(direct, { ...place, token: 2n }).get()).toBe('one')
      await proxy[fault]()
      proxy.heal()
      expect(await heard).toMatchObject({ outcome: 'unknown' })
    },
  )
})
