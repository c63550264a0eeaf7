/**
 * S3 client port: one object is read, or written only if it is still the one that was read.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import {
  type HoldfastError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../errors.ts'

/** The part of `S3` of `@aws-sdk/client-s3` that is used here. */
export interface S3Client {
  getObject(input: { readonly Bucket: string; readonly Key: string }): Promise<{
    readonly ETag?: string | undefined
    readonly Body?: { transformToString(): Promise<string> } | undefined
  }>
  putObject(input: {
    readonly Bucket: string
    readonly Key: string
    readonly Body: string
    readonly ContentType: string
    /** `*`: only if there is no such object. */
    readonly IfNoneMatch?: string
    readonly IfMatch?: string
  }): Promise<{ readonly ETag?: string | undefined }>
}

export interface StoredObject {
  readonly text: string
  readonly etag: string
}

export interface S3Objects {
  get(key: string): Promise<StoredObject | undefined>
  put(key: string, text: string, expected: string | undefined): Promise<PutAnswer>
}

export interface PutAnswer {
  /** The new one. Absent: the object is another one than was expected. */
  readonly etag?: string
  /** Of a refusal: the client sent the write twice, so the first may have been applied. */
  readonly wasRepeated?: boolean
}

interface S3Failure {
  readonly name?: string
  readonly $metadata?: { readonly httpStatusCode?: number; readonly attempts?: number }
}

export function requireS3Client(subject: string, client: S3Client): void {
  if (typeof client?.getObject === 'function' && typeof client.putObject === 'function') return
  throw new InvalidArgumentError(
    `${subject} has no getObject and putObject; expected \`new S3(…)\` of @aws-sdk/client-s3`,
  )
}

export function s3Objects(client: S3Client, bucket: string): S3Objects {
  return {
    async get(key) {
      try {
        const { ETag: etag, Body: body } = await client.getObject({ Bucket: bucket, Key: key })
        return { etag: requireEtag(etag), text: (await body?.transformToString()) ?? '' }
      } catch (error) {
        if (statusOf(error) === 404 && (error as S3Failure).name !== 'NoSuchBucket')
          return undefined
        throw s3Error(error, bucket)
      }
    },
    async put(key, text, expected) {
      const condition = expected === undefined ? { IfNoneMatch: '*' } : { IfMatch: expected }
      const object = { Bucket: bucket, Key: key, Body: text, ContentType: 'application/json' }
      try {
        const { ETag: etag } = await client.putObject({ ...object, ...condition })
        return { etag: requireEtag(etag) }
      } catch (error) {
        // 409: another write was under way. 404: the object that was to match has been deleted.
        const { name, $metadata } = error as S3Failure
        const isRefused = [412, 409, 404].includes(statusOf(error)) && name !== 'NoSuchBucket'
        // The client repeats a write whose answer was lost. What the repeat hears says nothing about the first.
        const wasRepeated = ($metadata?.attempts ?? 1) > 1
        if (isRefused) return { wasRepeated }
        if (!wasRepeated) throw s3Error(error, bucket)
        throw new OutcomeUnknownError(`S3 failed a repeated write: ${errorMessage(error)}`, {
          cause: error,
        })
      }
    },
  }
}

export const statusOf = (error: unknown): number =>
  (error as S3Failure | undefined)?.$metadata?.httpStatusCode ?? 0

function requireEtag(etag: string | undefined): string {
  if (etag !== undefined) return etag
  throw new InvalidArgumentError('the bucket gives no ETag, which locks need')
}

export function s3Error(cause: unknown, bucket: string): HoldfastError {
  if (cause instanceof InvalidArgumentError) return cause
  const status = statusOf(cause)
  const message = errorMessage(cause)
  if (status === 503 || status === 429 || /ECONNREFUSED|ENOTFOUND/.test(message)) {
    return new UnavailableError(`S3 refused: ${message}`, { cause })
  }
  return status >= 400 && status < 500
    ? new InvalidArgumentError(`S3, bucket "${bucket}": ${message}`, { cause })
    : new OutcomeUnknownError(`S3 did not answer: ${message}`, { cause })
}
