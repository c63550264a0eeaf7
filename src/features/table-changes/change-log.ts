/**
 * Turns the rows that triggers write into a log that followers read with a cursor.
 *
 * Transactions commit out of the order of `seq`, so a cursor over those rows would skip late commits. Instead, committed rows are
 * copied into the next batch of the log and then deleted. Any process may do that without a lock: the primary key admits one batch
 * for each number, and a process that appends a batch has first deleted the rows of the one before it.
 *
 * A *feed* is one followed table with its key. Triggers write to `holdfast_change`, and the batches are in
 * `holdfast_change_log`. For example, the rows with `seq` 1 and 3 have committed, and the transaction of row 2 is still open.
 * `append(0)` stores batch 1 with the rows 1 and 3. After row 2 has committed, `append(1)` deletes the rows 1 and 3, and stores
 * batch 2 with row 2. A crash between the two calls neither loses nor repeats a row, because each batch lists its rows in
 * `seqs`.
 */
import { textOf } from '../../core/sql/join/runner.ts'
import type { Queries } from './tables.ts'

/** A change with its key as text, or as a list of texts if `key` is a list. After `reset`, any row may have changed. */
export type TableChange<Key = string> =
  | { readonly kind: 'changed' | 'deleted'; readonly key: Key }
  | { readonly kind: 'reset'; readonly key?: undefined }

export type StoredChange = TableChange<readonly string[]>

export interface Batch {
  readonly number: number
  /** Also unique after a restore of the database, which repeats numbers. */
  readonly id: string
  readonly changes: readonly StoredChange[]
}

export const rowsMax = 1_000
/** A follower that is further behind gets a reset. */
const retainMs = 86_400_000
/** Batches that all followers have applied are kept this long, for one that is just starting. */
const appliedRetainMs = 60_000
const trimMax = 1_000

// The statistics of Postgres usually say that these tables are empty. It would then read a whole backlog for `max()`, for a list
// without a range, and for a constant LIMIT.
export const lastSeqSql =
  '(SELECT seq FROM holdfast_change WHERE feed = ? ORDER BY seq DESC LIMIT 1)'
export const lastBatchSql =
  '(SELECT batch FROM holdfast_change_log WHERE feed = ? ORDER BY batch DESC LIMIT 1)'
const deleteListed = {
  postgres:
    "DELETE FROM holdfast_change WHERE seq = ANY (string_to_array(?, ',')::bigint[]) AND feed = ? AND seq BETWEEN ? AND ?",
  // A scan would wait for the rows of open transactions.
  mysql: `DELETE holdfast_change FROM JSON_TABLE(?, '$[*]' COLUMNS (wanted BIGINT PATH '$')) AS listed
    STRAIGHT_JOIN holdfast_change FORCE INDEX (PRIMARY) ON seq = wanted AND feed = ?`,
  sqlite: 'DELETE FROM holdfast_change WHERE seq IN (SELECT value FROM json_each(?)) AND feed = ?',
}

export async function recordReset({ write }: Queries, feed: string): Promise<void> {
  await write('INSERT INTO holdfast_change (feed) VALUES (?)', feed)
}

/**
 * Converts a row of `holdfast_change`. `old` is NULL for an insert, `fresh` for a delete, and both for a reset. An update of
 * the key gives a deletion and a change. A key with a NULL part is left out.
 */
function changesOf({ old, fresh }: Readonly<Record<string, unknown>>): StoredChange[] {
  if (old === null && fresh === null) return [{ kind: 'reset' }]
  function change(kind: 'changed' | 'deleted', stored: unknown): StoredChange[] {
    const key = JSON.parse(textOf(stored)) as string[] | null
    return key?.every((part) => part !== null) ? [{ kind, key }] : []
  }
  if (textOf(old) === textOf(fresh)) return change('changed', fresh)
  return [...change('deleted', old), ...change('changed', fresh)]
}

export class ChangeLog {
  readonly #queries: Queries
  readonly #feed: string
  readonly #newId: () => string
  /**
   * Set while more rows were committed than fit into a batch. If the last batch is still `head`, the next one takes only the
   * rows above `after` and up to `last`, so it need not scan the deleted rows before them. `last` is the highest committed
   * `seq` at the time when the backlog was first read.
   *
   * A row below `after` that commits late waits until the backlog has ended. The changes of one key still keep their order: a
   * row up to `last` was written before that first read, so earlier transactions on its key had committed by then.
   */
  #backlog: { readonly head: number; readonly after: number; readonly last: number } | undefined

  constructor(queries: Queries, feed: string, newId: () => string) {
    this.#queries = queries
    this.#feed = feed
    this.#newId = newId
  }

  /** Whether the last `append` left committed rows behind. */
  hasBacklog(): boolean {
    return this.#backlog !== undefined
  }

  /** Appends the oldest committed rows after `head`, the last batch. @returns `undefined` if there were none, or another process was first. */
  async append(head: number): Promise<Batch | undefined> {
    const { dialect, read, time, ago } = this.#queries
    const range = this.#backlog?.head === head ? this.#backlog : undefined
    this.#backlog = undefined
    await this.#deleteRowsOf(head)
    const limit = dialect === 'postgres' ? `(SELECT ${rowsMax})` : rowsMax
    const found = await read(
      `SELECT seq, old_key AS old, new_key AS fresh, ${lastSeqSql} AS newest
        FROM holdfast_change WHERE feed = ? AND seq > ? ORDER BY seq LIMIT ${limit}`,
      this.#feed,
      this.#feed,
      range?.after ?? 0,
    )
    const last = range?.last ?? Number(found[0]?.newest)
    const rows = found.filter(({ seq }) => Number(seq) <= last)
    if (rows.length === 0) return undefined
    const content = { id: this.#newId(), changes: rows.flatMap(changesOf) }
    const number = head + 1
    const isAppended = await this.#queries.insertMissing(
      `holdfast_change_log (feed, batch, at, seqs, changes) VALUES (?, ?, ${time}, ?, ?)`,
      this.#feed,
      number,
      ago(0),
      rows.map(({ seq }) => seq).join(),
      JSON.stringify(content),
    )
    if (!isAppended) return undefined
    const after = Number(rows.at(-1)?.seq)
    if (after < last) this.#backlog = { head: number, after, last }
    return { number, ...content }
  }

  /** @returns `undefined` if it has been trimmed. */
  async read(number: number): Promise<Batch | undefined> {
    const [row] = await this.#queries.read(
      'SELECT changes FROM holdfast_change_log WHERE feed = ? AND batch = ?',
      this.#feed,
      number,
    )
    return row && { number, ...(JSON.parse(textOf(row.changes)) as Omit<Batch, 'number'>) }
  }

  /** Deletes some old batches, but never the last. */
  async trim(): Promise<void> {
    const { read, time, ago, write } = this.#queries
    const [row] = await read(
      `SELECT max(batch) AS batch FROM (SELECT batch, at FROM holdfast_change_log WHERE feed = ? ORDER BY batch LIMIT ${trimMax}) AS oldest
        WHERE batch < ${lastBatchSql}
          AND (at < ${time} OR at < ${time} AND batch <= (SELECT min(batch) FROM holdfast_change_follower WHERE feed = ?))`,
      this.#feed,
      this.#feed,
      ago(retainMs),
      ago(appliedRetainMs),
      this.#feed,
    )
    if (row?.batch)
      await write(
        'DELETE FROM holdfast_change_log WHERE feed = ? AND batch <= ?',
        this.#feed,
        Number(row.batch),
      )
  }

  async #deleteRowsOf(batch: number): Promise<void> {
    const { read, dialect, write } = this.#queries
    const [row] = await read(
      'SELECT seqs FROM holdfast_change_log WHERE feed = ? AND batch = ?',
      this.#feed,
      batch,
    )
    if (row === undefined) return
    const list = textOf(row.seqs)
    const seqs = list.split(',')
    const values =
      dialect === 'postgres'
        ? [list, this.#feed, Number(seqs[0]), Number(seqs.at(-1))]
        : [`[${list}]`, this.#feed]
    await write(deleteListed[dialect], ...values)
  }
}
