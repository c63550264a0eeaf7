/**
 * Reading the tags of jobs, and listing by them.
 */
import type { JobPage } from '../../../core/ports/jobs/job-store.ts'
import { jobColumns } from '../../shared/jobs/job-rows.ts'
import { nowForReads } from '../due-clock.ts'

const TAGS_OF_JOB = `holdfast_job_tag own INDEXED BY sqlite_autoindex_holdfast_job_tag_1
  WHERE own.scope = holdfast_job.scope AND own.job = holdfast_job.id`

/** All columns that `toStoredJob` reads. */
export const taggedJobColumns: string = `${jobColumns}, receipt, (SELECT nullif(json_group_object(name, value), '{}') FROM ${TAGS_OF_JOB}) AS tags`

/** Followed by a `SELECT` of `tagRow`. */
export const insertTags =
  'INSERT INTO holdfast_job_tag (scope, job, job_status, job_changed, place, name, value)'
/** From `holdfast_job`, and `json_each` of the entries of its tags as `tag`. */
export const tagRow =
  'scope, holdfast_job.id, status, changed, tag.key, tag.value ->> 0, tag.value ->> 1'

// ?1 to ?3 clock, ?4 scope, ?5 and ?6 tag, ?7 status, ?8 and ?9 the position before the page
const inTagRange = ({ isNewestFirst }: JobPage): string => `
  one.scope = ?4 AND one.name = ?5 AND one.value = ?6 AND job_status = ?7 AND (job_changed, job) ${isNewestFirst ? '<' : '>'} (?8, ?9)`
const order = ({ isNewestFirst }: JobPage): string =>
  isNewestFirst ? 'job_changed DESC, job DESC' : 'job_changed, job'
const INDEX = 'holdfast_job_tag one INDEXED BY holdfast_job_tag_listed'

/** ?10 is the last time, and ?11 the number of entries to skip. */
export const entryAfterSql = (page: JobPage): string => `
  SELECT job_changed AS changed, job AS id FROM ${INDEX}
  WHERE ${inTagRange(page)} AND job_changed ${page.isNewestFirst ? '>=' : '<='} ?10 AND coalesce(?1, ?2, ?3) IS NOT NULL
  ORDER BY ${order(page)} LIMIT 1 OFFSET ?11 + 0`

/** ?10 and ?11 are the last position, ?12 the group, ?13 the entries of all tags, and ?14 the limit. */
export const taggedListSql = (page: JobPage): string => `
  SELECT ${taggedJobColumns} FROM ${INDEX}
  CROSS JOIN holdfast_job INDEXED BY sqlite_autoindex_holdfast_job_1 ON holdfast_job.scope = ?4 AND id = job
  WHERE ${inTagRange(page)} AND (job_changed, job) ${page.isNewestFirst ? '>=' : '<='} (?10, ?11)
    AND NOT (state = 'ended' AND due <= ${nowForReads}) AND (?12 IS NULL OR grp = ?12)
    AND json_array_length(?13) = (
      SELECT count(*) FROM ${TAGS_OF_JOB} AND (+own.name, +own.value) IN (SELECT value ->> 0, value ->> 1 FROM json_each(?13)))
  ORDER BY ${order(page)} LIMIT ?14 + 0`
