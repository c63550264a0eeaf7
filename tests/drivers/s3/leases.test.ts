/**
 * Every lease case on objects with preconditions, in virtual time. The objects live in this process and answer as S3
 * documents it: this tries the protocol, not a real bucket.
 */
import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { type S3Client, s3Objects } from '../../../src/drivers/s3/client.ts'
import { s3Leases } from '../../../src/drivers/s3/leases.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'

const failure = (httpStatusCode: number, name: string): Error =>
  Object.assign(new Error(name), { name, $metadata: { httpStatusCode } })

/** Objects that take a moment to answer; of two writes at once one comes first. */
function bucket({ timers, random }: Runtime): S3Client {
  const objects = new Map<string, { readonly text: string; readonly etag: string }>()
  let writes = 0
  const travel = (): Promise<void> => sleep(timers, 1 + 4 * random.fraction('s3'))
  return {
    async getObject({ Key }) {
      await travel()
      const found = objects.get(Key)
      await travel()
      if (!found) throw failure(404, 'NoSuchKey')
      return { ETag: found.etag, Body: { transformToString: async () => found.text } }
    },
    async putObject({ Key, Body, IfMatch, IfNoneMatch }) {
      await travel()
      const found = objects.get(Key)
      const isExpected = IfNoneMatch === '*' ? !found : found?.etag === IfMatch
      writes += 1
      const etag = `"${writes}"`
      if (isExpected) objects.set(Key, { text: Body, etag })
      await travel()
      if (!isExpected) throw found ? failure(412, 'PreconditionFailed') : failure(404, 'NoSuchKey')
      return { ETag: etag }
    },
  }
}

describe('leases in S3', () => {
  for (const one of leaseStoreCases) {
    it(formatTitle(one), async ({ skip }) => {
      let reason: string | undefined
      await inVirtualTime(async (_world, runtime) => {
        const client = bucket(runtime)
        const open = () =>
          s3Leases(s3Objects(client, 'locks', { timeoutMs: 10_000, timers: runtime.timers }), {
            namespace: 'test',
            runtime,
          })
        const store = open()
        reason = one.skip?.(store)
        if (reason !== undefined) return
        await one.run({
          store,
          runtime,
          another: async () => open(),
          passMs: (durationMs) => sleep(runtime.timers, durationMs),
          unique: (label) => `${label}-${runtime.random.id('case')}`,
        })
      })
      if (reason !== undefined) skip(reason)
    })
  }

  it('LK-4: a write that the client repeated by itself is not taken for a refusal', async () => {
    await inVirtualTime(async (_world, runtime) => {
      const client = bucket(runtime)
      const repeating: S3Client = {
        ...client,
        async putObject(input) {
          await client.putObject(input)
          return client.putObject(input) // the first answer was lost
        },
      }
      const store = s3Leases(
        s3Objects(repeating, 'locks', { timeoutMs: 10_000, timers: runtime.timers }),
        { namespace: 'test', runtime },
      )
      const { lease } = await store.acquire({ name: 'a', ttlMs: 10_000, attemptId: 'one' })
      if (!lease) throw new Error('the name is free')
      expect(await store.release(await store.renew(lease, 10_000))).toEqual({ held: true })
    })
  })
})
