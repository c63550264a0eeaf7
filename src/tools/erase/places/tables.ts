/**
 * The tables that features keep beside the user's own. A marker that prevents a repeat keeps its row, and loses its result.
 *
 * Terms:
 * - A value is a text to erase, such as an email address. A row holds it in its id or in its stored column.
 * - A marker is a row that records that some work was done: an idempotency response, a participant's effect or a workflow step.
 *   Deleting it would let a retry do the work again.
 * - A place is the list of names to which a column's encryption is bound. Its first element is the kind (see `featureColumns`):
 *   `['answer', ID, REQUEST]`, `['effect', 'NAMESPACE/NAME', STEP_ID]`, `['outbox', NAME, TARGET, ID]` or `['branch', ID]`.
 * - An obstacle is the reason why a row keeps the value, with a remedy for the report.
 *
 * Each kind has a rule that replaces the column, deletes the row or returns an obstacle. Example: a workflow step has the result
 * `{"to":"ann@example.com"}`. While its run is unfinished a replay needs the result, so the row is reported. After the run has
 * ended, the result becomes `null`. If the step's id holds the address too, the row is also reported as `keptId`.
 *
 * Services may be running, so every write is a compare-and-set on the text that the scan has read.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { hasEnded } from '../../../core/ports/jobs/stored-job.ts'
import type { PartValue } from '../../../core/ports/transaction.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { recordText } from '../../../core/values/json/embedded.ts'
import {
  equalColumns,
  replaceValue,
  stripPrefix,
  tableRows,
  type ValueColumn,
} from '../../../drivers/shared/stored-values/table-scan.ts'
import { triedMs } from '../../../features/transactions/participant/marker-table.ts'
import { featureColumns } from '../../../node/encryption/rotation/feature-columns.ts'
import { withJobInput } from '../../../node/encryption/rotation/relayed-jobs.ts'
import { listFeeds } from '../../move/read-models.ts'
import type { Attempt, Erasure } from '../erasure.ts'
import {
  contended,
  immutable,
  inUse,
  keptId,
  type Obstacle,
  unfinished,
  unfinishedWork,
} from '../reasons.ts'
import { statusOf } from './decisions.ts'
import { describeKey, erasedResponse } from './record-rules.ts'

interface Row {
  readonly erasure: Erasure
  readonly name: string
  readonly place: readonly string[]
  /** The decrypted value. */
  readonly text: string
  /** Those of the rule's `columns`. */
  readonly columns: readonly string[]
}

interface TableRule {
  readonly feature: string
  /** Further columns for `treat`. */
  readonly columns?: readonly string[]
  /** Erases the rows in reverse order after the scan, because deleting a row can release later rows that wait behind it. */
  readonly isNewestFirst?: boolean
  /** @returns the new value, `undefined` to delete the row, or what keeps it. */
  treat(row: Row): Promise<string | undefined | Obstacle> | string | undefined | Obstacle
}

/** By the kinds of `featureColumns`. */
const rules: Readonly<Record<string, TableRule>> = {
  answer: { feature: 'idempotency', treat: () => recordText(erasedResponse) },
  effect: { feature: 'participant', columns: ['state', 'at_ms'], treat: treatEffect },
  'workflow-step': { feature: 'workflow', columns: ['run'], treat: treatStep },
  // The next command computes the state from the events again.
  snapshot: { feature: 'aggregate', treat: () => undefined },
  event: {
    feature: 'aggregate',
    columns: ['id'],
    treat: () =>
      immutable('call erase(key) of the aggregate; the key and the ids of its commands stay'),
  },
  audit: {
    feature: 'audit log',
    treat: () =>
      immutable(
        'a change would break its hash chain; record why you keep it, and store references in new entries',
      ),
  },
  branch: {
    feature: 'transaction',
    treat: () => inUse('recovery reads the result of a two-phase commit, which expires by itself'),
  },
}

const outboxRule: TableRule = {
  feature: 'outbox',
  columns: ['reason'],
  isNewestFirst: true,
  treat: ({ columns: [reason] }) =>
    // A row without a reason is still to be sent. One with a reason is a dead letter, and is deleted.
    reason === '' ? unfinished('let the relay send it, and erase again') : undefined,
}

const changeLog = inUse('the log of changed keys is trimmed while a process follows the table')

/** Tables that hold only keys. The first is `NAMESPACE/NAME`, or the namespace. */
const keyTables: readonly {
  readonly feature: string
  readonly table: string
  readonly keys: readonly string[]
  readonly obstacle: Obstacle
}[] = [
  { feature: 'inbox', table: 'holdfast_inbox', keys: ['inbox', 'id'], obstacle: keptId },
  {
    feature: 'fence',
    table: 'holdfast_fence',
    keys: ['space', 'name'],
    obstacle: inUse('it refuses former holders of the lock; delete its row once none can write'),
  },
  {
    feature: 'sequence',
    table: 'holdfast_sequence',
    keys: ['name'],
    obstacle: inUse('a sequence is never deleted; keep personal data out of its name'),
  },
]

export async function eraseInOutboxes(erasure: Erasure, database: DatabaseStore): Promise<void> {
  const [message] = featureColumns(erasure.node.namespace).outbox as [ValueColumn]
  await eraseInColumn(erasure, database, message, outboxRule)
}

export async function eraseInTables(erasure: Erasure, database: DatabaseStore): Promise<void> {
  const { namespace } = erasure.node
  for (const [kind, [column]] of Object.entries(featureColumns(namespace))) {
    const rule = rules[kind]
    if (rule && column) await eraseInColumn(erasure, database, column, rule)
  }
  for (const { feature, obstacle, ...table } of keyTables) {
    if (!(await hasTable(database, table.table))) continue
    for await (const { key } of tableRows(database, table, [])) {
      const [path = '', ...ids] = key.map(String)
      const name = path === namespace ? '' : stripPrefix(`${namespace}/`, path)
      if (name !== undefined)
        await erasure.handle({ feature, name }, erasure.search([name, ...ids]), obstacle)
    }
  }
  await listChangedKeys(erasure, database)
}

async function listChangedKeys(erasure: Erasure, database: DatabaseStore): Promise<void> {
  const feeds = await listFeeds({ database }, erasure.node.namespace)
  if (feeds.length === 0) return
  const logs = [
    [{ table: 'holdfast_change', keys: ['feed', 'seq'] }, ['t.old_key', 't.new_key']],
    [{ table: 'holdfast_change_log', keys: ['feed', 'batch'] }, ['t.changes']],
  ] as const
  for (const [table, columns] of logs) {
    for await (const { key, texts } of tableRows(database, table, columns)) {
      const name = feeds.find(({ id }) => id === key[0])?.table
      if (name !== undefined)
        await erasure.handle({ feature: 'followed table', name }, erasure.search(texts), changeLog)
    }
  }
}

async function eraseInColumn(
  erasure: Erasure,
  database: DatabaseStore,
  column: ValueColumn,
  rule: TableRule,
): Promise<void> {
  await erasure.searchIn(`the table ${column.table}`, async () => {
    if (!(await hasTable(database, column.table))) return
    const extra = (rule.columns ?? []).map((name) => `t.${name}`)
    const expressions = [`t.${column.column}`, ...extra, ...column.names]
    const postponed: RowErasure[] = []
    for await (const row of tableRows(database, column, expressions)) {
      const [stored = '', ...rest] = row.texts
      const place = column.placeOf(...rest.slice(extra.length))
      if (place === undefined) continue
      const columns = rest.slice(0, extra.length)
      const storedRow = { key: row.key, stored, place, columns }
      const eraseRow = await searchRow(erasure, database, column, rule, storedRow)
      if (eraseRow === undefined) continue
      if (rule.isNewestFirst) postponed.push(eraseRow)
      else await eraseRow()
    }
    for (const eraseRow of postponed.reverse()) await eraseRow()
  })
}

interface StoredRow extends Pick<Row, 'place' | 'columns'> {
  readonly key: readonly PartValue[]
  readonly stored: string
}

type RowErasure = () => Promise<void>

/**
 * Searches one row, and changes nothing.
 * @returns the function that counts the row and applies its rule, or `undefined` if it holds no value or is not of this namespace.
 */
async function searchRow(
  erasure: Erasure,
  database: DatabaseStore,
  column: ValueColumn,
  rule: TableRule,
  { key, stored, place, columns }: StoredRow,
): Promise<RowErasure | undefined> {
  const { node, matcher } = erasure
  const { name, id } = describeRow(node.namespace, place)
  const text = erasure.decrypt({ stored, place })
  const verdict = erasure.search([id, text, ...otherTexts(erasure, { stored, place, columns })])
  // The rows of two-phase commits have no namespace, so another secret means another owner.
  const isOthers = verdict === 'unreadable' && place[0] === 'branch'
  if (verdict === 'absent' || isOthers || (await erasure.isForeign(place))) return undefined
  const treat = async () => {
    const next = await rule.treat({ erasure, name, place, text: text ?? 'null', columns })
    if (typeof next === 'object') return next
    // The rule has nothing to remove from the column, so the value is in the id, which must stay.
    if (next === text) return keptId
    return async (): Promise<Attempt> => {
      if (next === undefined) {
        const returning = database.dialect === 'mysql' ? '' : ' RETURNING 1'
        const isSame = equalColumns(database, [...column.keys, column.column])
        const deletion = `DELETE FROM ${column.table} WHERE ${isSame}${returning}`
        const { changed } = await database.run({ text: deletion, values: [...key, stored] })
        return changed > 0 ? 'erased' : contended
      }
      // A participant stores `null` without encryption.
      const isPlain = next === 'null' && place[0] === 'effect'
      const encrypted = isPlain ? next : node.encryption.encrypt(next, place)
      if (!(await replaceValue(database, column, key, stored, encrypted))) return contended
      return matcher.finds(id) ? 'id-kept' : 'erased'
    }
  }
  return () => erasure.handle({ feature: rule.feature, name, id }, verdict, treat)
}

/** A place is the kind, the name with or without its namespace, and what identifies the row. */
function describeRow(namespace: string, place: readonly string[]): { name: string; id: string } {
  const [kind, path = '', ...rest] = place
  const name = stripPrefix(`${namespace}/`, path) ?? path
  if (kind === 'answer') return describeKey(name)
  if (kind === 'branch') return { name: '', id: path }
  if (kind === 'outbox') return { name: path, id: rest.at(-1) ?? '' }
  return { name, id: kind === 'audit' ? '' : (rest[0] ?? '') }
}

/**
 * The further texts of a row that may hold a value: the command id of an event, and for an outbox row the reason of its failure and
 * the separately encrypted input of a job. `undefined` stands for a text that cannot be decrypted.
 */
function otherTexts(
  erasure: Erasure,
  { stored, place, columns }: Omit<StoredRow, 'key'>,
): readonly (string | undefined)[] {
  const [kind, name] = place
  if (kind === 'event') return columns
  if (kind !== 'outbox') return []
  const reason = { stored: columns[0], place: ['reason', `${erasure.node.namespace}/${name}`] }
  const [, jobInput] = withJobInput(erasure.keys, { place, stored })
  return [erasure.decrypt(reason), jobInput ? erasure.decrypt(jobInput) : '']
}

/**
 * Decides about the result in a participant's marker. In the state `applied`, a compensation or the second phase of TCC may still
 * be called with that result, so it stays while its transaction is unsettled. In every other state it is erased.
 */
async function treatEffect({ erasure, place, text, columns }: Row): Promise<string | Obstacle> {
  const [state, atMs] = columns
  // A space before the reason of a refusal says that its outcome is unknown.
  if (state !== 'applied') return state === 'refused' && text.startsWith(' ') ? ' null' : 'null'
  const status = await transactionStatus(erasure, place[2] ?? '')
  if (status === 'settled') return 'null'
  // A marker whose time is offset by `triedMs` is the try of a TCC branch, which must still get its second phase.
  if (status !== undefined || Number(atMs) >= triedMs) return unfinishedWork
  // No record was found, so the coordinator uses another store, or there is none. A compensation may still come, so only the
  // parts of the result that hold a value are removed. If a value remains even then, the whole result is erased.
  if (!erasure.matcher.finds(text)) return text
  const redacted = JSON.stringify(erasure.matcher.redact(JSON.parse(text)))
  return erasure.matcher.finds(redacted) ? 'null' : redacted
}

/**
 * The status of the transaction that has made a step, or `undefined` if no record is found.
 * @param stepId starts with `NAME/ID/` if a saga or transaction of this namespace has made it. The id may contain slashes, so for
 * `order/a/b/pay` both `order/a` and `order/a/b` are looked up. If several exist, an unsettled one decides.
 */
async function transactionStatus({ node }: Erasure, stepId: string): ReturnType<typeof statusOf> {
  const ends = [...stepId.matchAll(/\//g)].slice(1).map(({ index }) => index)
  if (ends.length === 0 || (await node.driverOf?.('records')) === undefined) return undefined
  const records = await node.port('records')
  const keys = ends.flatMap((end) =>
    ['saga/', 'commit/'].map((kind) => kind + stepId.slice(0, end)),
  )
  const statuses = await Promise.all(keys.map((key) => statusOf(records, key)))
  const known = statuses.filter((status) => status !== undefined)
  return known.find((status) => status !== 'settled') ?? known[0]
}

async function treatStep({ erasure, name, text, columns }: Row): Promise<string | Obstacle> {
  const jobs = await erasure.node.port('jobs')
  const isDeclared = (await jobs.names()).some((one) => one.name === name)
  const [run] = isDeclared ? await jobs.get(name, columns) : []
  if (run !== undefined && !hasEnded(run.status)) return unfinishedWork
  // An empty result means that no attempt has committed.
  return text === '' ? text : 'null'
}
