/**
 * The tables of jobs and workflows in SQLite. They are created when the first name is declared.
 *
 * A batch cannot branch in JavaScript. A statement that changes a row therefore writes a unique value to its `mark`, and the
 * statements that depend on that change test for the value.
 */
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { statements as baseline } from './migrations/001-baseline.sql'
import { statements as tagsAndOutput } from './migrations/002-tags-and-output.sql'

export const sqliteJobSchema: SqlSchema = {
  name: 'jobs',
  baseline: { sqlite: baseline },
  migrations: [{ name: 'tags-and-output', sqlite: tagsAndOutput }],
}
