/**
 * An object store in a bucket of S3, for backups and for the files of jobs.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import type { FileSource, ObjectStore, SourceFile } from '../../core/ports/data/object-store.ts'
import { globExpression } from '../../core/runtime/text/glob.ts'
import { isDenied, type S3Client } from './client.ts'
import { ignoredPreconditionError } from './probe.ts'
import { type CallOptions, read, type Timing, write } from './requests.ts'

type Request<Reply> = (input: object, options: CallOptions) => Promise<Reply>

/** The part of `S3` of `@aws-sdk/client-s3` that is used here. */
interface BucketClient {
  readonly getObject: Request<{ readonly Body: { transformToByteArray(): Promise<Uint8Array> } }>
  readonly putObject: Request<unknown>
  readonly deleteObject: Request<unknown>
  readonly listObjectsV2: Request<{
    readonly Contents?: readonly {
      readonly Key: string
      readonly Size: number
      readonly ETag: string
    }[]
    readonly NextContinuationToken?: string
  }>
}

export function s3ObjectStore(
  s3Client: S3Client,
  Bucket: string,
  timing: Timing,
): ObjectStore & FileSource {
  const client = s3Client as unknown as BucketClient
  if (typeof client.listObjectsV2 !== 'function' || typeof client.deleteObject !== 'function') {
    throw new InvalidArgumentError(
      'client of s3() has no listObjectsV2 and deleteObject; expected `new S3(…)` of @aws-sdk/client-s3',
    )
  }
  const listPage = (Prefix: string, more: object) =>
    read({ action: 'ListBucket', bucket: Bucket, key: Prefix }, timing, (options) =>
      client.listObjectsV2({ Bucket, Prefix, ...more }, options),
    )
  async function* listObjects(prefix: string) {
    let ContinuationToken: string | undefined
    do {
      const response = await listPage(prefix, { ContinuationToken })
      yield* response?.Contents ?? []
      ContinuationToken = response?.NextContinuationToken
    } while (ContinuationToken)
  }
  async function get(Key: string, more?: object): Promise<Uint8Array | undefined> {
    try {
      return await read(
        { action: 'GetObject', bucket: Bucket, key: Key },
        timing,
        async (options) =>
          (await client.getObject({ Bucket, Key, ...more }, options)).Body.transformToByteArray(),
      )
    } catch (error) {
      // With `s3:ListBucket` for a prefix only, S3 can deny a missing key. The key itself would be listed first.
      if (!isDenied(error) || (await listPage(Key, { MaxKeys: 1 }))?.Contents?.[0]?.Key === Key)
        throw error
      return undefined
    }
  }
  async function put(Key: string, Body: Uint8Array): Promise<boolean> {
    const request = { action: 'PutObject', bucket: Bucket, key: Key } as const
    const input = { Bucket, Key, Body, IfNoneMatch: '*' }
    return 'response' in (await write(request, timing, [client, 'putObject', input]))
  }
  let obeysPreconditions = false
  /** A policy may allow no other key, so the first new object is the probe: writing it again must fail. */
  async function createAndProbe(key: string, body: Uint8Array): Promise<boolean> {
    const existing = await get(key)
    if (existing !== undefined) return false
    const isCreated = await put(key, body)
    const isOverwritten = isCreated && (await put(key, body))
    if (isOverwritten) throw ignoredPreconditionError(Bucket, 'If-None-Match')
    obeysPreconditions = true
    return isCreated
  }
  /** Lists the bucket once, from what precedes the first `*` of `start`. */
  async function* findAny(start: string, patterns: readonly string[]): AsyncGenerator<SourceFile> {
    const expressions = patterns.map(globExpression)
    for await (const { Key, Size, ETag } of listObjects(start.replace(/\*.*/s, ''))) {
      if (expressions.some((expression) => expression.test(Key)))
        yield { path: Key, sizeBytes: Size, revision: ETag }
    }
  }
  return {
    location: `s3://${Bucket}`,
    create: (key, body) => (obeysPreconditions ? put(key, body) : createAndProbe(key, body)),
    get: (key) => get(key),
    async *list(folder) {
      for await (const { Key } of listObjects(`${folder}/`)) yield Key.slice(folder.length + 1)
    },
    find: (pattern) => findAny(pattern, [pattern]),
    findBelow: (folders, depthMax) =>
      findAny(
        `${folders}/`,
        Array.from({ length: depthMax }, (_, level) => folders + '/*'.repeat(level + 1)),
      ),
    read: ({ path, revision }, position, length) =>
      get(path, { Range: `bytes=${position}-${position + length - 1}`, IfMatch: revision }),
    async delete(Key) {
      const request = { action: 'DeleteObject', bucket: Bucket, key: Key } as const
      await write(request, timing, [client, 'deleteObject', { Bucket, Key }])
    },
  }
}
