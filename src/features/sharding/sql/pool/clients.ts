/**
 * Sends requests through pg and mysql2, and builds results in their formats.
 */
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import { readWholeCatalog } from '../../../../core/runtime/text/catalog-reads.ts'
import { nameCustomTypes } from './custom-types.ts'
import { limitPrepared } from './mysql-statements.ts'
import { withoutTrace } from './mysql-trace.ts'
import type { SqlClient, SqlRequest, SqlResult } from './types.ts'

interface PgResult {
  readonly rows: readonly unknown[]
  readonly rowCount: number | null
}

export interface MysqlHeader {
  affectedRows: number
  serverStatus: number
  readonly changedRows: number
  readonly warningStatus: number
  readonly insertId: number | string
  readonly info: string
}

export type MysqlResult = readonly [rows: unknown[] | MysqlHeader, fields: unknown]

type Connection = Record<
  'query' | 'execute',
  (statement: object | string, values?: unknown) => Promise<object>
>

/** Keeps the class, because Sequelize checks its name. */
const copyWith = (source: object, changes: object): object =>
  Object.assign(Object.create(Object.getPrototypeOf(source)), source, changes)

/** Both clients take a text faster than a statement object, which they copy. */
const hasOptions = (options: object | undefined): options is object =>
  Object.keys(options ?? {}).length > 0

const sum = (counts: readonly number[]): number => counts.reduce((total, one) => total + one, 0)

/** Further texts run unnamed, which bounds the memory of each server connection. */
const statementNamesMax = 1_000
const statementNames = processWide('clients.statementNames', () => new Map<string, string>())

/** One named statement becomes several texts, and pg allows only one text for a name. */
function statementName(text: string): string | undefined {
  if (!statementNames.has(text) && statementNames.size < statementNamesMax)
    statementNames.set(text, `holdfast_pool_${statementNames.size}`)
  return statementNames.get(text)
}

const postgres: SqlClient = {
  send(connection, { text, values, options }) {
    if (!hasOptions(options)) return (connection as Connection).query(text, values)
    const name = options.name ? statementName(text) : undefined
    const sent = (connection as Connection).query({ ...options, name, text, values })
    if (!options.namesTypes) return sent
    return sent.then((result) => nameCustomTypes(connection as Connection, result))
  },
  rowsOf: (result) => (result as PgResult).rows,
  withRows: (result, rows) => copyWith(result, { rows, rowCount: rows.length }),
  combine(results) {
    const parts = results as readonly PgResult[]
    const [first = postgres.empty('SELECT')] = parts
    if (parts.length <= 1) return first
    const counts = parts.flatMap((part) => part.rowCount ?? [])
    const rowCount = counts.length > 0 ? sum(counts) : null
    return copyWith(first, { rows: parts.flatMap((part) => part.rows), rowCount })
  },
  empty: (command) => ({ command, rowCount: null, oid: null, rows: [], fields: [] }),
  multiple: (results) => results,
}

/** Named as in mysql2. */
class ResultSetHeader implements MysqlHeader {
  fieldCount = 0
  affectedRows = 0
  insertId = 0
  info = ''
  serverStatus = 2
  warningStatus = 0
  changedRows = 0
}

/** Adds the numbers of texts such as "Rows matched: 1  Changed: 1  Warnings: 0". */
function combineInfo(headers: readonly MysqlHeader[]): string {
  const numbers = headers.map(({ info }) => info.match(/\d+/g)?.map(Number) ?? [])
  let position = -1
  return (headers.find(({ info }) => info)?.info ?? '').replace(/\d+/g, () => {
    position += 1
    return String(sum(numbers.map((part) => part[position] ?? 0)))
  })
}

/** The end of an upsert as Sequelize writes it. */
const upsertEnd = / ON DUPLICATE KEY UPDATE (?:,? ?(`\w+`)=VALUES\(`\w+`\))+(?=;?$)/
let upserts = 0

/**
 * For a caller without the flag FOUND_ROWS. With it, the server counts 1 both for an inserted row and for an unchanged one, so the
 * update leaves a mark.
 */
async function sendUpsert(connection: unknown, request: SqlRequest): Promise<SqlResult> {
  const mark = ++upserts
  const text = request.text.replace(upsertEnd, '$&, $1=IF(@holdfast_upsert := ?, $1, $1)')
  const result = await mysql.send(connection, {
    ...request,
    text,
    values: [...request.values, mark],
  })
  const [header] = result as [MysqlHeader]
  if (header.affectedRows !== 1) return result
  const check = { text: 'SELECT 1 FROM DUAL WHERE @holdfast_upsert = ?', values: [mark] }
  if (mysql.rowsOf(await mysql.send(connection, check)).length > 0) header.affectedRows = 0
  return result
}

const mysql: SqlClient = {
  send(connection, request) {
    const { text, values, options, isPrepared } = request
    if (request.readsCatalog) {
      return readWholeCatalog(
        () => mysql.send(connection, { ...request, readsCatalog: false }),
        (text) => mysql.send(connection, { text, values: [] }).then(mysql.rowsOf),
      )
    }
    if (isPrepared && options?.foundRows === false && upsertEnd.test(text))
      return sendUpsert(connection, request)
    const method = isPrepared ? 'execute' : 'query'
    const statement = hasOptions(options) ? { sql: text, values, ...options } : text
    if (isPrepared) limitPrepared(connection, statement)
    return withoutTrace(connection, () => (connection as Connection)[method](statement, values))
  },
  rowsOf(result) {
    const [rows] = result as MysqlResult
    return Array.isArray(rows) ? rows : []
  },
  withRows: (result, rows) => [rows, (result as MysqlResult)[1]],
  combine(results) {
    const [first = mysql.empty('')] = results
    if (results.length <= 1) return first
    const [header] = first as MysqlResult
    if (Array.isArray(header)) return mysql.withRows(first, results.flatMap(mysql.rowsOf))
    const headers = results.map((result) => (result as MysqlResult)[0] as MysqlHeader)
    const total = copyWith(header, {
      affectedRows: sum(headers.map((part) => part.affectedRows)),
      changedRows: sum(headers.map((part) => part.changedRows)),
      warningStatus: sum(headers.map((part) => part.warningStatus)),
      insertId: headers.find((part) => part.insertId)?.insertId ?? 0,
      info: combineInfo(headers),
    })
    return [total, undefined]
  },
  empty: () => [new ResultSetHeader(), undefined],
  multiple: (results) => [0, 1].map((at) => results.map((result) => (result as MysqlResult)[at])),
}

export const sqlClients: Record<'postgres' | 'mysql', SqlClient> = { postgres, mysql }

/** Whether a result of mysql2 has the flag SERVER_STATUS_IN_TRANS of the protocol. */
export const isInTransaction = (result: SqlResult): boolean =>
  (Object(result)[0]?.serverStatus & 1) === 1
