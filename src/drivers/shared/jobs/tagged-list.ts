/**
 * One page of `list` by tags, on an engine that indexes each tag by status and time. The page follows the index of one tag, and
 * filters its jobs by the other tags and the group.
 */
import type { JobListing, JobPage, JobPosition } from '../../../core/ports/jobs/job-store.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import { toJobListing } from './job-rows.ts'

type Row = Readonly<Record<string, unknown>>
export type Tag = readonly [name: string, value: string]

export interface TagIndex {
  /** @returns `changed` and `id` of the entry of this tag that follows `skipped` others in the page's range, if there is one. */
  entryAfter(tag: Tag, skipped: number): Promise<readonly Row[]>
  /** The jobs of the page among the entries of this tag up to `last`, which is included. */
  jobs(tag: Tag, last: JobPosition): Promise<readonly Row[]>
}

/** A filtered page reads at most this many index entries of each tag. */
const entriesMax = 1_000

export async function listByTags(
  index: TagIndex,
  page: JobPage,
  tags: JobTags,
): Promise<JobListing> {
  const all = Object.entries(tags)
  const isFiltered = all.length > 1 || page.group !== undefined
  const { tag, last } = isFiltered
    ? await findRarestTag(index, page, all)
    : { tag: all[0] as Tag, last: undefined }
  // Ids are never empty, so the empty id sorts before every job with the same timestamp.
  const end = { changedAtMs: page.isNewestFirst ? page.fromMs : page.toMs + 1, id: '' }
  const listing = toJobListing(await index.jobs(tag, last ?? end), page)
  return listing.next === undefined && last !== undefined ? { ...listing, next: last } : listing
}

/**
 * Finds the tag whose first `entriesMax` entries span the longest time. `last` is the last of them, or `undefined` if the tag
 * has fewer.
 */
async function findRarestTag(
  index: TagIndex,
  { isNewestFirst }: JobPage,
  tags: readonly Tag[],
): Promise<{ readonly tag: Tag; readonly last: JobPosition | undefined }> {
  let best: { readonly tag: Tag; readonly last: JobPosition } | undefined
  for (const tag of tags) {
    const [row] = await index.entryAfter(tag, entriesMax - 1)
    if (row === undefined) return { tag, last: undefined }
    const last = { changedAtMs: Number(row.changed), id: String(row.id) }
    const gainMs = (last.changedAtMs - (best?.last.changedAtMs ?? 0)) * (isNewestFirst ? -1 : 1)
    if (best === undefined || gainMs > 0) best = { tag, last }
  }
  return best as NonNullable<typeof best>
}
