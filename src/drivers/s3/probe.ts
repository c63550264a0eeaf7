/**
 * The probe object beside the locks: it shows whether the store obeys preconditions, and whether this caller may read.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { ConfigurationError, isHoldfastError, UnavailableError } from '../../errors.ts'
import { isDenied, type S3Objects } from './client.ts'

const key = 'holdfast/leases/probe.json'

/** The caller's own operation has not begun, whatever became of the probe. */
const put = (objects: S3Objects, expected: string | undefined) =>
  objects.put(key, '{}', expected).catch((cause: unknown) => {
    if (!isHoldfastError(cause) || cause.outcome !== 'unknown') throw cause
    throw new UnavailableError(`cannot probe the bucket: ${errorMessage(cause)}`, { cause })
  })

/** Some stores that speak S3 accept every write, and would give a lock to all who ask. */
export async function checkPreconditions(objects: S3Objects, bucket: string): Promise<void> {
  await put(objects, undefined)
  const mustFail = { 'If-None-Match': undefined, 'If-Match': `"${'0'.repeat(32)}"` }
  for (const [header, expected] of Object.entries(mustFail)) {
    if ((await put(objects, expected)).etag === undefined) continue
    throw new ConfigurationError(
      `bucket "${bucket}" ignores ${header} on writes; expected a store that supports it and @aws-sdk/client-s3 3.700 or later, or two processes could hold one lock`,
    )
  }
}

/** Without `s3:ListBucket`, a 403 means a missing key only if a key that exists can be read. */
export async function requireReadable(objects: S3Objects): Promise<void> {
  try {
    await objects.get(key)
  } catch (error) {
    if (!isDenied(error)) throw error
    await put(objects, undefined) // a lifecycle rule may have deleted it
    await objects.get(key)
  }
}
