/**
 * The tables of jobs and workflows in SQLite. They are created when the first name is declared.
 *
 * A batch cannot branch in JavaScript. A statement that changes a row therefore writes a unique value to its `mark`, and the
 * statements that depend on that change test for the value.
 */
import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import { countTable } from './counts.ts'
import { historyTable } from './history.ts'

const belongsToJob = (row: 'OLD' | 'NEW'): string => `scope = ${row}.scope AND job = ${row}.id`

/**
 * Triggers keep these tables consistent, even when release 0.3 changes or deletes a job. `holdfast_job` gets no new column,
 * because SQLite reads a whole strict table to add one.
 */
const tagsAndOutput = [
  ...historyTable,
  ...countTable,
  `CREATE TABLE IF NOT EXISTS holdfast_job_output (
    scope TEXT NOT NULL, job TEXT NOT NULL, position INTEGER NOT NULL, value TEXT NOT NULL, UNIQUE (scope, job, position)) STRICT`,
  `CREATE TABLE IF NOT EXISTS holdfast_job_tag (
    scope TEXT NOT NULL, job TEXT NOT NULL, place INTEGER NOT NULL, name TEXT NOT NULL, value TEXT NOT NULL,
    job_status TEXT NOT NULL, job_changed INTEGER NOT NULL, PRIMARY KEY (scope, job, place)) STRICT, WITHOUT ROWID`,
  'CREATE INDEX IF NOT EXISTS holdfast_job_tag_listed ON holdfast_job_tag (scope, name, value, job_status, job_changed, job)',
  // The last job that was added with each unique key. Its state decides whether a duplicate joins it.
  `CREATE TABLE IF NOT EXISTS holdfast_job_unique (
    scope TEXT NOT NULL, job TEXT NOT NULL, name TEXT NOT NULL, PRIMARY KEY (scope, job)) STRICT, WITHOUT ROWID`,
  'CREATE UNIQUE INDEX IF NOT EXISTS holdfast_job_unique_name ON holdfast_job_unique (scope, name)',
  'CREATE TABLE IF NOT EXISTS holdfast_job_linger (scope TEXT PRIMARY KEY, expires INTEGER NOT NULL) STRICT, WITHOUT ROWID',
  `CREATE TABLE IF NOT EXISTS holdfast_job_announcement (
    namespace TEXT NOT NULL, id TEXT NOT NULL, changed INTEGER NOT NULL, expires INTEGER NOT NULL, value TEXT NOT NULL,
    UNIQUE (namespace, id)) STRICT`,
  `CREATE TRIGGER IF NOT EXISTS holdfast_job_moved AFTER UPDATE OF status ON holdfast_job
    WHEN (NEW.status <> OLD.status OR NEW.changed <> OLD.changed) AND EXISTS (SELECT 1 FROM holdfast_job_tag WHERE ${belongsToJob('NEW')})
    BEGIN UPDATE holdfast_job_tag SET job_status = NEW.status, job_changed = NEW.changed WHERE ${belongsToJob('NEW')}; END`,
  // A debounce assigns `latest` to itself to fire this trigger, which drops the old tags. A debounce by release 0.3 keeps
  // them.
  `CREATE TRIGGER IF NOT EXISTS holdfast_job_debounced AFTER UPDATE OF latest ON holdfast_job
    BEGIN DELETE FROM holdfast_job_tag WHERE ${belongsToJob('NEW')}; END`,
  `CREATE TRIGGER IF NOT EXISTS holdfast_job_removed AFTER DELETE ON holdfast_job
    BEGIN DELETE FROM holdfast_job_tag WHERE ${belongsToJob('OLD')}; DELETE FROM holdfast_job_output WHERE ${belongsToJob('OLD')};
      DELETE FROM holdfast_job_unique WHERE ${belongsToJob('OLD')}; END`,
]

export const sqliteJobSchema: SqlSchema = {
  name: 'jobs',
  baseline: {
    sqlite: [
      `CREATE TABLE IF NOT EXISTS holdfast_job_name (
        scope TEXT PRIMARY KEY, namespace TEXT NOT NULL, name TEXT NOT NULL, kind TEXT NOT NULL,
        paused INTEGER NOT NULL DEFAULT 0, gate INTEGER NOT NULL DEFAULT 0, rate TEXT, mark TEXT) STRICT, WITHOUT ROWID`,
      `CREATE TABLE IF NOT EXISTS holdfast_job (
        seq INTEGER PRIMARY KEY, scope TEXT NOT NULL, id TEXT NOT NULL, state TEXT NOT NULL, status TEXT NOT NULL,
        pinned INTEGER NOT NULL DEFAULT 0, grp TEXT NOT NULL, priority INTEGER NOT NULL, attempt INTEGER NOT NULL DEFAULT 0,
        lease TEXT, receipt TEXT, mark ANY, entries INTEGER NOT NULL, child INTEGER NOT NULL, retain INTEGER,
        debounce TEXT, latest INTEGER, created INTEGER NOT NULL, started INTEGER, changed INTEGER NOT NULL, due INTEGER NOT NULL,
        meta TEXT NOT NULL, progress TEXT, result TEXT, input TEXT NOT NULL, UNIQUE (scope, id)) STRICT`,
      `CREATE TABLE IF NOT EXISTS holdfast_job_entry (
        job INTEGER NOT NULL, position INTEGER NOT NULL, name TEXT, value TEXT NOT NULL, UNIQUE (job, position)) STRICT`,
      `CREATE TABLE IF NOT EXISTS holdfast_job_rate (
        scope TEXT NOT NULL, grp TEXT NOT NULL, rate TEXT NOT NULL, expires INTEGER NOT NULL,
        PRIMARY KEY (scope, grp)) STRICT, WITHOUT ROWID`,
      `CREATE TRIGGER IF NOT EXISTS holdfast_job_deleted AFTER DELETE ON holdfast_job WHEN OLD.entries > 0
        BEGIN DELETE FROM holdfast_job_entry WHERE job = OLD.seq; END`,
      `CREATE INDEX IF NOT EXISTS holdfast_job_ready ON holdfast_job (scope, grp, priority DESC) WHERE state = 'waiting'`,
      'CREATE INDEX IF NOT EXISTS holdfast_job_due ON holdfast_job (scope, state, due)',
      'CREATE INDEX IF NOT EXISTS holdfast_job_listed ON holdfast_job (scope, status, changed, id)',
      'CREATE UNIQUE INDEX IF NOT EXISTS holdfast_job_debounce ON holdfast_job (scope, debounce) WHERE debounce IS NOT NULL',
      'CREATE UNIQUE INDEX IF NOT EXISTS holdfast_job_entry_name ON holdfast_job_entry (job, name) WHERE name IS NOT NULL',
      'CREATE INDEX IF NOT EXISTS holdfast_job_rate_expires ON holdfast_job_rate (scope, expires)',
    ],
  },
  migrations: [{ name: 'tags-and-output', sqlite: tagsAndOutput }],
}
