/**
 * S3 client port: one object is read, or written only if it is still the one that was read.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { isAccessDenied } from './errors.ts'
import { type CallOptions, read, type Timing, write } from './requests.ts'

/** The part of `S3` of `@aws-sdk/client-s3` that is used here. */
export interface S3Client {
  getObject(
    input: { readonly Bucket: string; readonly Key: string },
    options?: CallOptions,
  ): Promise<{
    readonly ETag?: string | undefined
    readonly Body?: { transformToString(): Promise<string> } | undefined
  }>
  putObject(
    input: {
      readonly Bucket: string
      readonly Key: string
      readonly Body: string
      readonly ContentType: string
      /** `*`: only if there is no such object. */
      readonly IfNoneMatch?: string
      readonly IfMatch?: string
    },
    options?: CallOptions,
  ): Promise<{ readonly ETag?: string | undefined }>
}

export interface StoredObject {
  readonly text: string
  readonly etag: string
}

export interface S3Objects {
  get(key: string): Promise<StoredObject | undefined>
  put(key: string, text: string, expected: string | undefined): Promise<PutResult>
}

export interface PutResult {
  /** The new ETag. It is absent if the precondition failed. */
  readonly etag?: string
  /** After a failed precondition, whether the object exists. */
  readonly exists?: boolean
  /** After a failed precondition, whether an earlier attempt of this write may have been applied. */
  readonly wasRepeated?: boolean
}

export function requireS3Client(subject: string, client: S3Client): void {
  if (typeof client?.getObject === 'function' && typeof client.putObject === 'function') return
  throw new InvalidArgumentError(
    `${subject} has no getObject and putObject; expected \`new S3(…)\` of @aws-sdk/client-s3`,
  )
}

/** Whether a `get` was denied. S3 also denies a missing key to a caller without `s3:ListBucket`. */
export const isDenied = (error: unknown): boolean => isAccessDenied(Object(error).cause)

export function s3Objects(client: S3Client, bucket: string, timing: Timing): S3Objects {
  return {
    async get(key) {
      const object = await read({ action: 'GetObject', bucket, key }, timing, async (options) => {
        const { ETag: etag, Body: body } = await client.getObject(
          { Bucket: bucket, Key: key },
          options,
        )
        return { etag, text: (await body?.transformToString()) ?? '' }
      })
      return object && { etag: requireEtag(object.etag), text: object.text }
    },
    async put(key, text, expected) {
      const condition = expected === undefined ? { IfNoneMatch: '*' } : { IfMatch: expected }
      const input = {
        Bucket: bucket,
        Key: key,
        Body: text,
        ContentType: 'application/json',
        ...condition,
      }
      const request = { action: 'PutObject', bucket, key } as const
      const { response, exists, isInDoubt } = await write(request, timing, [
        client,
        'putObject',
        input,
      ])
      return response ? { etag: requireEtag(response.ETag) } : { exists, wasRepeated: isInDoubt }
    },
  }
}

function requireEtag(etag: string | undefined): string {
  if (etag !== undefined) return etag
  throw new InvalidArgumentError('the bucket gives no ETag, which locks need')
}
