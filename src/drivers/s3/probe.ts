/**
 * The probe object beside the locks: it shows whether the store obeys preconditions, and whether this caller may read.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import { ConfigurationError, isHoldfastError, UnavailableError } from '../../core/errors/errors.ts'
import { isDenied, type S3Objects } from './client.ts'

/** An object that the probe may create, and may overwrite with this text. */
export interface ProbeObject {
  readonly key: string
  readonly text: string
}

const probe: ProbeObject = { key: 'holdfast/leases/probe.json', text: '{}' }

/** The caller's own operation has not begun, whatever became of the probe. */
const put = (objects: S3Objects, { key, text }: ProbeObject, expected: string | undefined) =>
  objects.put(key, text, expected).catch((cause: unknown) => {
    if (!isHoldfastError(cause) || cause.outcome !== 'unknown') throw cause
    throw new UnavailableError(`cannot probe the bucket: ${errorMessage(cause)}`, { cause })
  })

/** An old SDK drops the header in silence, which looks the same. */
export const ignoredPreconditionError = (bucket: string, header: string): ConfigurationError =>
  new ConfigurationError(
    `bucket "${bucket}" ignores ${header} on writes; expected a store that supports it and @aws-sdk/client-s3 3.700 or later, or one process could overwrite what another has written`,
  )

/** Some stores that speak S3 accept every write, and would give a lock to all who ask. */
export async function checkPreconditions(
  objects: S3Objects,
  bucket: string,
  object: ProbeObject = probe,
): Promise<void> {
  await put(objects, object, undefined)
  const mustFail = { 'If-None-Match': undefined, 'If-Match': `"${'0'.repeat(32)}"` }
  for (const [header, expected] of Object.entries(mustFail)) {
    const { etag } = await put(objects, object, expected)
    if (etag !== undefined) throw ignoredPreconditionError(bucket, header)
  }
}

/** Without `s3:ListBucket`, a 403 means a missing key only if a key that exists can be read. */
export async function requireReadable(objects: S3Objects): Promise<void> {
  try {
    await objects.get(probe.key)
  } catch (error) {
    if (!isDenied(error)) throw error
    await put(objects, probe, undefined) // a lifecycle rule may have deleted it
    await objects.get(probe.key)
  }
}
