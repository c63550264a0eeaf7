/**
 * A search by `name=value`, as the page and the server share it.
 */
import type { JobKind } from '../../../../core/ports/jobs/job-store.ts'
import type { JobTags, StoredJob } from '../../../../core/ports/jobs/stored-job.ts'

/** The jobs or runs of one name that have the tag. */
export interface TaggedWork {
  readonly kind: JobKind
  readonly name: string
  readonly count: number
  /** Those that are among the newest of all names. */
  readonly newest: Pick<StoredJob, 'id' | 'status' | 'createdAtMs'>[]
}

/** `undefined` if the text cannot be a tag. */
export function parseTag(text: string): JobTags | undefined {
  const [, name, value = ''] = /^([^=]{1,50}?)\s*=\s*(.{1,200})$/.exec(text.trim()) ?? []
  return name === undefined ? undefined : { [name]: value }
}
