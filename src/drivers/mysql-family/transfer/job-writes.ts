/**
 * Stores pages of jobs. Each statement commits by itself and is safe to repeat. A job is stored before the rows that belong to it,
 * because the workers of other namespaces delete rows without a job.
 *
 * `writeName` reserves a range of `seq` for the name's jobs, so each job arrives with its final `seq`. Tags, journal entries and
 * output refer to a job by that number, and a moved job's `output_id` is its `seq` too. A repeated page changes nothing: an
 * `onDuplicate` such as `seq = seq` skips the row, and the others write the same values again.
 */

import type { JobRow, JobTransferTables, PageRows } from '../../shared/jobs/job-transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import type { MysqlConnection, MysqlValue } from '../client.ts'
import { callProcedure } from '../jobs/call-procedure.ts'
import { invalidateCountStatement } from '../jobs/counts.ts'
import { extendPauseSql, keyRetentionMs } from '../jobs/sql.ts'
import { createTagDigests, type TagDigests } from '../jobs/tags.ts'
import type { MysqlTransferContext } from './context.ts'

type Values = readonly (string | number | boolean | undefined)[]

interface Insert {
  /** The table and its columns. */
  readonly into: string
  /** The placeholders of one row. Default: one for each value. */
  readonly row?: string
  readonly onDuplicate: string
}

const nameStatement = `insert into holdfast_job_name (scope, namespace, name, kind, paused) values (?, ?, ?, ?, ?)
  on duplicate key update kind = values(kind), paused = values(paused)`
const seqStatement = 'select seq from holdfast_job where scope = ? and id = ?'
const outputIdStatement =
  'update holdfast_job force index (primary) set output_id = seq where scope = ? and id = ?'

/** The columns that a `JobRow` has under the same name. `writeJobs` computes the others. */
const copiedColumns = [
  'id',
  'seq',
  'state',
  'status',
  'pinned',
  'grp',
  'priority',
  'attempt',
  'lease',
  'receipt',
  'entries',
  'child',
  'debounce',
  'latest',
  'unique_key',
  'created',
  'started',
  'changed',
  'due',
  'tags',
  'meta',
  'progress',
  'result',
  'input',
]

const inserts = {
  job: {
    into: `holdfast_job (scope, negated, retain_ms, output_id, ${copiedColumns.join(', ')})`,
    onDuplicate: 'seq = seq',
  },
  tag: { into: 'holdfast_job_tag (job, digest)', row: '?, unhex(?)', onDuplicate: 'job = job' },
  debounce: {
    into: 'holdfast_job_debounce (scope, name, job_id, due, expires)',
    onDuplicate: 'job_id = values(job_id), due = values(due), expires = values(expires)',
  },
  unique: {
    into: 'holdfast_job_unique (scope, name, job_id, job_created)',
    onDuplicate: 'job_id = values(job_id), job_created = values(job_created)',
  },
  entry: { into: 'holdfast_job_entry (job, position, name, value)', onDuplicate: 'job = job' },
  output: {
    into: 'holdfast_job_output (output_id, job_scope, job_id)',
    onDuplicate: 'output_id = output_id',
  },
  outputValue: {
    into: 'holdfast_job_output_value (output_id, position, value)',
    onDuplicate: 'position = position',
  },
} satisfies Record<string, Insert>

const rowsMax = 1_000
/** Statements have one of these numbers of rows, so that the server prepares only a few. */
const rowCounts = [rowsMax, 500, 250, 125, 64, 32, 16, 8, 4, 2, 1]

/** An upper bound that allows for the type and length of each value, and three bytes per UTF-16 code unit. */
const estimateBytes = (row: Values): number =>
  row.reduce<number>(
    (sum, value) => sum + 40 + (typeof value === 'string' ? 3 * value.length : 0),
    0,
  )

/** Numbers are sent as text, for which mysql2 needs a third of the time. */
const toParameter = (value: Values[number]): MysqlValue =>
  value === undefined ? null : String(typeof value === 'boolean' ? Number(value) : value)

/** How many rows from `from` on go into one statement. A row that alone exceeds `bytesMax` is still sent, for the server to judge. */
function chunkLength(rows: readonly Values[], from: number, bytesMax: number): number {
  let fitting = 0
  let bytes = 0
  for (const row of rows.slice(from, from + rowsMax)) {
    bytes += estimateBytes(row)
    if (bytes > bytesMax) break
    fitting += 1
  }
  return rowCounts.find((count) => count <= fitting) ?? 1
}

/** `insert … select` would be shorter, but on MariaDB it keeps other namespaces from adding jobs while it runs. */
async function insertRows(
  connection: MysqlConnection,
  { into, row, onDuplicate }: Insert,
  rows: readonly Values[],
): Promise<void> {
  const bytesMax = Number((await connection.settings()).max_allowed_packet) - into.length * 2
  for (let from = 0; from < rows.length;) {
    const chunk = rows.slice(from, from + chunkLength(rows, from, bytesMax))
    const placeholders = `(${row ?? chunk[0]?.map(() => '?').join()})`
    const allPlaceholders = chunk.map(() => placeholders).join()
    await connection.query(
      `insert into ${into} values ${allPlaceholders} on duplicate key update ${onDuplicate}`,
      chunk.flatMap((values) => values.map(toParameter)),
    )
    from += chunk.length
  }
}

/** The rows by which these jobs are found: by tag, by debounce key and by unique key. */
function buildIndexRows(digestsOf: TagDigests, scope: string, jobs: readonly JobRow[]) {
  const rows = { tag: [] as Values[], debounce: [] as Values[], unique: [] as Values[] }
  for (const { id, seq, tags, debounce, unique_key: key, created, due, latest } of jobs) {
    if (tags !== undefined)
      for (const digest of digestsOf(scope, JSON.parse(String(tags)))) rows.tag.push([seq, digest])
    if (debounce !== undefined) {
      const expires = Math.max(Number(due), Number(latest)) + keyRetentionMs
      rows.debounce.push([scope, debounce, id, due, expires])
    }
    if (key !== undefined) rows.unique.push([scope, key, id, created])
  }
  return rows
}

export function createJobWriter({
  connection,
  runtime,
  namespace,
}: MysqlTransferContext): Pick<JobTransferTables, 'writeName' | 'writeRows'> {
  const digestsOf = createTagDigests(runtime.cryptography)
  const insert = (table: keyof typeof inserts, rows: readonly Values[]) =>
    insertRows(connection, inserts[table], rows)

  /** Stores the page's jobs. @returns their `seq` by id, and that of each earlier job whose parts this page continues. */
  async function writeJobs(scope: string, { jobs, entries, outputs }: PageRows) {
    const withOutput = new Set(outputs.map(({ id }) => id))
    await insert(
      'job',
      jobs.map((job) => [
        scope,
        0 - Number(job.priority),
        job.retain,
        withOutput.has(String(job.id)) ? job.seq : undefined,
        ...copiedColumns.map((column) => job[column]),
      ]),
    )
    const seqs = new Map(jobs.map(({ id, seq }) => [String(id), Number(seq)]))
    // A large job was stored with an earlier page, possibly before any of its output was seen.
    for (const id of new Set([...entries, ...outputs].map((part) => part.id))) {
      if (seqs.has(id)) continue
      const [stored] = await connection.query<{ seq: unknown }>(seqStatement, [scope, id])
      if (stored === undefined) continue
      seqs.set(id, Number(stored.seq))
      if (withOutput.has(id)) await connection.query(outputIdStatement, [scope, id])
    }
    return seqs
  }

  return {
    async writeName(name, { kind, isPaused, local }) {
      const scope = scopeOf(namespace, name)
      await connection.query(nameStatement, [scope, namespace, name, kind, Number(isPaused)])
      if (local.pausedUntilMs)
        await connection.query(extendPauseSql('?'), [scope, local.pausedUntilMs])
      // Each call deletes a batch of expired jobs, whose ids a moved job may have. It reserves the range once none is left.
      for (;;) {
        const values = [scope, local.sequenceMax + 1]
        const [row] = await connection.sized([scope], (bytes) =>
          callProcedure(connection, 'holdfast_job_reserve', [...values, bytes]),
        )
        if (row?.first_seq != null) return Number(row.first_seq)
      }
    },
    async writeRows(name, page) {
      const scope = scopeOf(namespace, name)
      const seqs = await writeJobs(scope, page)
      // The stored counts of ended jobs do not include these.
      await connection.query(invalidateCountStatement, [scope])
      const indexRows = buildIndexRows(digestsOf, scope, page.jobs)
      for (const table of ['tag', 'debounce', 'unique'] as const)
        await insert(table, indexRows[table])

      // The parts of a job that does not exist are skipped.
      const entries = page.entries.filter(({ id }) => seqs.has(id))
      const outputs = page.outputs.filter(({ id }) => seqs.has(id))
      await insert(
        'entry',
        entries.map(({ id, position, name: key, value }) => [seqs.get(id), position, key, value]),
      )
      await insert(
        'output',
        [...new Set(outputs.map(({ id }) => id))].map((id) => [seqs.get(id), scope, id]),
      )
      await insert(
        'outputValue',
        outputs.map(({ id, position, value }) => [seqs.get(id), position, value]),
      )
    },
  }
}
