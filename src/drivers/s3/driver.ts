/**
 * S3 as a driver for `holdfast()`: `leases: s3('s3://bucket')`.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireObject,
  requireOptions,
  requireText,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { FileStorage, ObjectStorage } from '../../core/ports/data/object-store.ts'
import type { Driver } from '../../core/ports/driver.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import { noClientError } from '../shared/connection/url.ts'
import { requireS3Client, type S3Client, s3Objects } from './client.ts'
import { s3Leases } from './leases.ts'
import { checkPreconditions } from './probe.ts'
import { type BucketSource, urlSource } from './url-client.ts'

export interface S3Options {
  /** An existing bucket. Locks are objects under `holdfast/leases/`, and backups under `holdfast/backups/`. */
  readonly bucket: string
  /**
   * The deadline of a request for a lock, including the SDK's retries. Range: 100 to 3_600_000.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number
  /**
   * The deadline of a request for a backup or a job, including the SDK's retries and the transfer. Raise it on a slow
   * link. Range: 100 to 3_600_000.
   * @defaultValue 120_000
   */
  readonly transferTimeoutMs?: number
}

type S3Driver = Driver<'leases'> & ObjectStorage & FileStorage

const names = optionNames<S3Options>({ bucket: true, timeoutMs: true, transferTimeoutMs: true })

/**
 * Creates a driver for locks, backups and input files in an S3 bucket. Each lock call is a request to S3, so use it
 * for few, long leases. The store must support `If-Match` and `If-None-Match` on writes.
 * @param url `s3://bucket?region=eu-west-1` or `https://key:secret@host/bucket`. Needs the package
 * `@aws-sdk/client-s3`.
 * @example
 * const shop = holdfast({ namespace: 'shop', leases: s3('s3://shop-locks?region=eu-west-1'), otherwise: postgres(pool) })
 */
export function s3(url: string, options?: Partial<S3Options>): S3Driver
/** Creates the driver over your `new S3(…)` of `@aws-sdk/client-s3`, which stays open when the node stops. */
export function s3(client: S3Client, options: S3Options): S3Driver
/** Takes a URL or a client. The compiler reports mistakes against this last signature. */
export function s3<Source>(
  source: Source extends string ? Source : S3Client,
  options: Source extends string ? Partial<S3Options> : S3Options,
): S3Driver
export function s3(server: string | S3Client, options?: Partial<S3Options>): S3Driver {
  const source = typeof server === 'string' ? urlSource(server) : borrowClient(server, options)
  requireOptions('options of s3()', options)
  const bucket = (options?.bucket ?? source.bucket) as string
  requireText('bucket', bucket, 255)
  if ((source.bucket ?? bucket) !== bucket) {
    throw new InvalidArgumentError(
      's3() has one bucket in its URL and another in its options; expected one',
    )
  }
  const { timeoutMs = 10_000, transferTimeoutMs = 120_000 } = options ?? {}
  requireInteger('timeoutMs of s3()', timeoutMs, 100, 3_600_000)
  requireInteger('transferTimeoutMs of s3()', transferTimeoutMs, 100, 3_600_000)
  // An object store is never closed. Its idle connections do not keep the process alive.
  const objectStore = openOnce(async () => {
    const { client } = await source.open()
    return (await import('./object-store.ts')).s3ObjectStore(client, bucket, {
      timeoutMs: transferTimeoutMs,
    })
  })
  return {
    name: 's3',
    offers: { leases: true },
    objectStore: () => objectStore(),
    fileSource: () => objectStore(),
    async open(context) {
      checkOptionNames(context, 's3()', options, names)
      const { runtime, namespace } = context
      const { client, close } = await source.open()
      const objects = s3Objects(client, bucket, { timeoutMs, timers: runtime.timers })
      await checkPreconditions(objects, bucket).catch((error: unknown) => {
        close()
        throw error
      })
      return { leases: s3Leases(objects, { namespace, runtime }), close: async () => close() }
    },
  }
}

function borrowClient(client: S3Client, options: Partial<S3Options> | undefined): BucketSource {
  if (client === undefined)
    throw noClientError(
      'client of s3()',
      client,
      '`new S3(…)` of @aws-sdk/client-s3, or an s3:// URL',
    )
  requireS3Client('client of s3()', client)
  requireObject('options of s3()', options as object)
  return { bucket: undefined, open: async () => ({ client, close() {} }) }
}
