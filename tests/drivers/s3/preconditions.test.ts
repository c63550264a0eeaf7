/** Every user of conditional writes refuses an SDK that drops a precondition, or a store that ignores it. */
import { describe, expect, it } from 'vitest'
import { fencedObject, s3 } from '../../../src/api/drivers/s3.ts'

interface Put {
  readonly Key: string
  readonly Body: string | Uint8Array
  readonly IfMatch?: string
  readonly IfNoneMatch?: string
}

const failure = (httpStatusCode: number, name: string): Error =>
  Object.assign(new Error(name), { name, $metadata: { httpStatusCode } })

function bucket(
  options: { readonly ignores?: keyof Put; readonly onlyKey?: string | undefined } = {},
) {
  const objects = new Map<string, { readonly body: Buffer; readonly ETag: string }>()
  let writes = 0
  const client = {
    async getObject({ Key }: { Key: string }) {
      const found = objects.get(Key)
      if (!found) throw failure(404, 'NoSuchKey')
      const { body, ETag } = found
      const Body = {
        transformToString: async () => String(body),
        transformToByteArray: async () => body,
      }
      return { ETag, Body }
    },
    async putObject(input: Put) {
      const { Key, Body, IfMatch, IfNoneMatch }: Put = {
        ...input,
        [options.ignores ?? '']: undefined,
      }
      if (Key !== (options.onlyKey ?? Key)) throw failure(403, 'AccessDenied')
      const found = objects.get(Key)
      const isRefused = IfNoneMatch ? found : IfMatch && IfMatch !== found?.ETag
      if (isRefused) throw failure(412, 'PreconditionFailed')
      writes += 1
      objects.set(Key, { body: Buffer.from(Body), ETag: `"${writes}"` })
      return { ETag: `"${writes}"` }
    },
    listObjectsV2() {},
    deleteObject() {},
  }
  return { client, textOf: (key: string) => String(objects.get(key)?.body) }
}

const refusal = (header: string) => ({
  outcome: 'invalid',
  message: expect.stringMatching(`ignores ${header} .*@aws-sdk/client-s3 3.700`),
})
const place = { bucket: 'shop', key: 'prices', token: 1n }

describe.each([undefined, 'prices'])('a fence whose policy is limited to the key %s', (onlyKey) => {
  it.each([
    ['IfMatch', 'If-Match'],
    ['IfNoneMatch', 'If-None-Match'],
  ] as const)('stores nothing if %s is ignored', async (ignores, header) => {
    const { client, textOf } = bucket({ ignores, onlyKey })
    const fenced = fencedObject(client, place)
    await expect(fenced.set('january')).rejects.toMatchObject(refusal(header))
    await expect(fenced.get()).rejects.toMatchObject(refusal(header))
    expect(textOf('prices')).not.toContain('january')
  })

  it('keeps its text through the probe of another client', async () => {
    const { client } = bucket({ onlyKey })
    await fencedObject(client, place).set('january')
    expect(await fencedObject({ ...client }, place).get()).toBe('january')
  })
})

it('an object store that would overwrite is refused, and overwrites nothing', async () => {
  const { client, textOf } = bucket({ ignores: 'IfNoneMatch' })
  await client.putObject({ Key: 'taken', Body: 'first' })
  const store = await s3(client, { bucket: 'shop' }).objectStore()
  expect(await store.create('taken', Buffer.from('second'))).toBe(false)
  await expect(store.create('new', Buffer.from('a'))).rejects.toMatchObject(
    refusal('If-None-Match'),
  )
  expect(textOf('taken')).toBe('first')
})
