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
import { missingPackageError, unwrapExports } from '../shared/connection/client-package.ts'
import { addressesOf, noClientError, parseConnectionUrl } from '../shared/connection/url.ts'
import { requireS3Client, type S3Client, s3Objects } from './client.ts'
import { s3Leases } from './leases.ts'
import { checkPreconditions } from './probe.ts'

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

interface BucketSource {
  readonly bucket: string | undefined
  open(): Promise<{ readonly client: S3Client; close(): void }>
}

interface Sdk {
  readonly S3: new (options: object) => S3Client & { destroy(): void }
}

/** Lets the SDK retry on another connection before the request's deadline. */
const timeouts = { connectionTimeout: 5_000, socketTimeout: 30_000 }

/**
 * The client behind `s3(url)`: `s3://bucket?region=eu-west-1` for AWS, and `https://key:secret@host/bucket` for another
 * store that speaks S3. Without a key in the URL, the SDK looks for credentials in its usual places.
 * @throws {InvalidArgumentError}
 */
function urlSource(address: string): BucketSource {
  const isAws = /^\s*s3:/i.test(address)
  const url = parseConnectionUrl(address, {
    driver: 's3()',
    schemes: ['s3', 'https', 'http'],
    example: 's3://bucket?region=eu-west-1, or https://host/bucket',
    path: isAws ? /^\/?$/ : /^(\/[\w.-]+)?\/?$/,
    parameters: ['region'],
  })
  const { user: accessKeyId, password: secretAccessKey, scheme } = url
  if ((accessKeyId === undefined) !== (secretAccessKey === undefined)) {
    throw new InvalidArgumentError(
      'the URL of s3() has an access key or a secret key; expected both or none',
    )
  }
  const region = url.query.get('region') ?? (isAws ? undefined : 'us-east-1')
  const endpoint = `${scheme}://${addressesOf(url, scheme === 'http' ? 80 : 443)[0]}`
  return {
    bucket: (isAws ? url.hosts[0]?.host : url.path.replaceAll('/', '')) || undefined,
    async open() {
      const { S3 } = await loadSdk()
      const client = new S3({
        ...(region && { region }),
        ...(!isAws && { endpoint, forcePathStyle: true }),
        ...(accessKeyId && { credentials: { accessKeyId, secretAccessKey } }),
        requestHandler: { ...timeouts },
      })
      return { client, close: () => client.destroy() }
    },
  }
}

async function loadSdk(): Promise<Sdk> {
  try {
    return unwrapExports<Sdk>(await import('@aws-sdk/client-s3' as string), 'S3')
  } catch (cause) {
    throw missingPackageError('s3()', '@aws-sdk/client-s3', cause)
  }
}
