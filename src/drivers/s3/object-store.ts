/**
 * An object store in a bucket of S3, for backups and for the files of jobs.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { InvalidArgumentError, UnavailableError } from '../../errors.ts'
import type { FileSource, ObjectStore } from '../../ports/data/object-store.ts'
import { globExpression } from '../../runtime/text/glob.ts'
import { type S3Client, s3Error, statusOf } from './client.ts'

type Request<Answer> = (input: object, options: { abortSignal: AbortSignal }) => Promise<Answer>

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

/** By default the client waits for ever. */
const limited = () => ({ abortSignal: AbortSignal.timeout(120_000) })

export function s3ObjectStore(given: S3Client, Bucket: string): ObjectStore & FileSource {
  const client = given as unknown as BucketClient
  if (typeof client.listObjectsV2 !== 'function' || typeof client.deleteObject !== 'function') {
    throw new InvalidArgumentError(
      'client of s3() has no listObjectsV2 and deleteObject; expected `new S3(…)` of @aws-sdk/client-s3',
    )
  }
  const writeFailed = (cause: unknown): never => {
    throw s3Error(cause, Bucket)
  }
  const readFailed = (cause: unknown): never => {
    const error = s3Error(cause, Bucket)
    throw error.outcome === 'unknown' ? new UnavailableError(errorMessage(error), { cause }) : error
  }
  async function* listed(Prefix: string) {
    let ContinuationToken: string | undefined
    do {
      const asked = { Bucket, Prefix, ContinuationToken }
      const page = await client.listObjectsV2(asked, limited()).catch(readFailed)
      yield* page.Contents ?? []
      ContinuationToken = page.NextContinuationToken
    } while (ContinuationToken)
  }
  return {
    location: `s3://${Bucket}`,
    create: (Key, Body) =>
      client.putObject({ Bucket, Key, Body, IfNoneMatch: '*' }, limited()).then(
        () => true,
        (cause) => (statusOf(cause) === 412 ? false : writeFailed(cause)),
      ),
    get: (Key) =>
      client
        .getObject({ Bucket, Key }, limited())
        .then(({ Body }) => Body.transformToByteArray())
        .catch((cause: Error) => (cause.name === 'NoSuchKey' ? undefined : readFailed(cause))),
    async *list(folder) {
      for await (const { Key } of listed(`${folder}/`)) yield Key.slice(folder.length + 1)
    },
    async *find(pattern) {
      const expression = globExpression(pattern)
      for await (const { Key, Size, ETag } of listed(pattern.replace(/\*.*/s, ''))) {
        if (expression.test(Key)) yield { path: Key, sizeBytes: Size, revision: ETag }
      }
    },
    read({ path: Key, revision: IfMatch }, position, length) {
      const Range = `bytes=${position}-${position + length - 1}`
      return client
        .getObject({ Bucket, Key, Range, IfMatch }, limited())
        .then(({ Body }) => Body.transformToByteArray())
        .catch((cause: Error) =>
          cause.name === 'NoSuchKey' || statusOf(cause) === 412 ? undefined : readFailed(cause),
        )
    },
    delete: (Key) => client.deleteObject({ Bucket, Key }, limited()).then(() => {}, writeFailed),
  }
}
