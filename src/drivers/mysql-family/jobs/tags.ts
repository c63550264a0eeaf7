/**
 * Encodes tags for the procedures.
 */
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { Cryptography } from '../../../core/runtime/runtime.ts'

/** Returns the keys of these tags in `holdfast_job_tag`, in hex. They are a stored format. */
export type TagDigests = (scope: string, tags: JobTags) => readonly string[]

const hashKey = new Uint8Array(32)

export const createTagDigests =
  (cryptography: Cryptography): TagDigests =>
  (scope, tags) =>
    Object.entries(tags).map((pair) =>
      cryptography.hmac(hashKey, [scope, ...pair].join('\0')).slice(0, 32),
    )

export const encodeTags = (digestsOf: TagDigests, scope: string, tags: JobTags): object => ({
  tags: JSON.stringify(tags),
  digests: JSON.stringify(digestsOf(scope, tags)),
})
