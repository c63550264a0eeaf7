/**
 * Work that has committed with the user's own rows. A move cannot know whether those will follow it to the target.
 *
 * The records of `flow.transaction` are right on both sides, so it copies them. An unsent message would be sent from both, so
 * it refuses. Nodes relay the outboxes of the target: see `findOutboxDatabase`.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import { silentObserver } from '../../core/observability/observer.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { MovablePort } from '../../core/ports/transfer/move-mark.ts'
import { ensureSchema, hasTable } from '../../core/runtime/migrations/sql-target.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { textOf } from '../../core/sql/join/runner.ts'
import { workflowStepSchema } from '../../features/jobs/workflow/transactions/step-table.ts'
import type { Stores } from './checks.ts'

export type Row = Readonly<Record<string, unknown>>

const stepTable = 'holdfast_workflow_step'
const page = { rowsMax: 500, lengthMax: 1_000_000 } as const

/** @returns the values of the column that begin with the namespace and a slash. */
export async function listPaths(
  database: DatabaseStore,
  namespace: string,
  table: string,
  column: string,
  where = '',
): Promise<readonly string[]> {
  if (!(await hasTable(database, table))) return []
  const text = `SELECT DISTINCT ${column} FROM ${table} ${where}`
  const { rows } = await database.run({ text, values: [] })
  return rows.map((row) => textOf(row[column])).filter((path) => path.startsWith(`${namespace}/`))
}

/** For a move of all ports, after which the target may also become the engine of `database`. */
export async function requireNothingUnsent(
  { namespace, source, target }: Stores,
  ports: readonly MovablePort[],
): Promise<void> {
  const { database } = source
  if (database === undefined || target.database === undefined) return
  const nameOf = (path: string): string => path.slice(namespace.length + 1)
  const outboxes = await listPaths(database, namespace, 'holdfast_outbox', 'outbox')
  const committed = "WHERE outcome = 'committed'"
  const senders = await listPaths(database, namespace, 'holdfast_half_message', 'sender', committed)
  const unsent = [
    ...outboxes
      .map(nameOf)
      .map((name) =>
        name.endsWith('.dead')
          ? `dead letters in the outbox "${name.slice(0, -'.dead'.length)}"`
          : `unsent messages in the outbox "${name}"`,
      ),
    ...senders.map((path) => `unsent transactional messages of "${nameOf(path)}"`),
  ]
  if (unsent.length === 0) return
  throw new ConfigurationError(
    `${source.title} has ${unsent.sort().join(', ')}. Run a service on it until they are sent, and retry or discard dead letters. ` +
      `Or keep it as the engine of the port database, and add --ports ${ports.join(',')}`,
  )
}

/** There is no checkpoint, so a crash repeats all of it. */
export async function copyStepRecords(
  runtime: Runtime,
  { namespace, source: { database: from }, target: { database: to } }: Stores,
  beforeWrite: (workflow: string) => Promise<void>,
): Promise<void> {
  if (from === undefined || to === undefined) return
  const scopes = await listPaths(from, namespace, stepTable, 'scope')
  if (scopes.length > 0)
    await ensureSchema({ runtime, observer: silentObserver }, to, workflowStepSchema)
  for (const scope of scopes) {
    let rows = await readStepRecords(from, scope, '')
    while (rows.length > 0) {
      await beforeWrite(scope.slice(namespace.length + 1))
      await writeStepRecords(to, scope, rows)
      rows = await readStepRecords(from, scope, textOf(rows.at(-1)?.id))
    }
  }
}

const readStepRecords = (database: DatabaseStore, scope: string, after: string) =>
  readPage(database, {
    columns: 'id, run, closed, result, at_ms',
    large: 'result',
    from: `FROM ${stepTable} WHERE scope = ? AND id > ? ORDER BY id`,
    values: [scope, after],
  })

/** Reads the first rows of a query, limited by the length of the column `large`. */
export async function readPage(
  database: DatabaseStore,
  {
    columns,
    large,
    from,
    values,
  }: Record<'columns' | 'large' | 'from', string> & { values: (string | number)[] },
): Promise<readonly Row[]> {
  const select = async (list: string, limit: number) =>
    (await database.run({ text: `SELECT ${list} ${from} LIMIT ${limit}`, values })).rows
  let total = 0
  const fitting = (await select(`LENGTH(${large}) AS size`, page.rowsMax)).filter(({ size }) => {
    total += Number(size)
    return total <= page.lengthMax
  })
  return select(columns, Math.max(1, fitting.length))
}

/** A result that the target has stays, because its transaction has committed there. */
async function writeStepRecords(
  database: DatabaseStore,
  scope: string,
  rows: readonly Row[],
): Promise<void> {
  const { dialect } = database
  const records = rows.map((row) => {
    const run = textOf(row.run)
    const id = convertId(dialect, textOf(row.id), run)
    return [scope, id, run, Number(row.closed), textOf(row.result), Number(row.at_ms)]
  })
  const onConflict =
    dialect === 'mysql'
      ? `ON DUPLICATE KEY UPDATE closed = GREATEST(closed, VALUES(closed)), result = IF(LENGTH(result) = 0, VALUES(result), result)`
      : `ON CONFLICT (scope, id) DO UPDATE SET result = excluded.result,
          closed = ${dialect === 'sqlite' ? 'MAX' : 'GREATEST'}(${stepTable}.closed, excluded.closed) WHERE ${stepTable}.result = ''`
  await database.run({
    text: `INSERT INTO ${stepTable} (scope, id, run, closed, result, at_ms)
      VALUES ${records.map(() => '(?, ?, ?, ?, ?, ?)').join(', ')} ${onConflict}`,
    values: records.flat(),
  })
}

/** Only Postgres stores a NUL in the name of a step as `%00`. */
function convertId(dialect: DatabaseStore['dialect'], id: string, run: string): string {
  if (dialect === 'postgres') return id.replaceAll('\0', '%00')
  return run.includes('%00') ? id : id.replaceAll('%00', '\0')
}
