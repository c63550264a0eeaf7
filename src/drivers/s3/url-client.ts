/**
 * The client behind `s3(url)`: `s3://bucket?region=eu-west-1` for AWS, and `https://key:secret@host/bucket` for another
 * store that speaks S3. Without a key in the URL, the SDK looks for credentials in its usual places.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { missingPackageError, unwrapExports } from '../shared/connection/client-package.ts'
import { addressesOf, parseConnectionUrl } from '../shared/connection/url.ts'
import type { S3Client } from './client.ts'

export interface BucketSource {
  readonly bucket: string | undefined
  open(): Promise<{ readonly client: S3Client; close(): void }>
}

interface Sdk {
  readonly S3: new (options: object) => S3Client & { destroy(): void }
}

/** Lets the SDK retry on another connection before the request's deadline. */
const timeouts = { connectionTimeout: 5_000, socketTimeout: 30_000 }

/** @throws {InvalidArgumentError} */
export function urlSource(address: string): BucketSource {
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
