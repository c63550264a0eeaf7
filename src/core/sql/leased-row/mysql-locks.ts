/**
 * Finds the transaction that has locked a row in InnoDB, while another transaction waits for it.
 *
 * A holder that freezes inside a transaction keeps its row lock after its lease has ended, and blocks the next holder. While
 * that one waits, `mysql.ts` runs these steps on a second connection, and `row-wait.ts` decides whether to kill the blocker:
 *
 * 1. `waitForTick` waits for a moment at which InnoDB refreshes its list of transactions.
 * 2. `readToken` reads the fencing token in the row, which is the blocker's if the blocker has written the row.
 * 3. `findBlocker` finds the id of the transaction with the lock, and then its session. MariaDB has the id in `innodb_locks`.
 *    MySQL has it in `data_locks`, or failing that in the text of `SHOW ENGINE INNODB STATUS`.
 *
 * A wrong answer could kill a healthy session, so a lookup that is stale or does not match the row gives no blocker.
 */

import { hasErrorCode } from '../../errors/client-error.ts'
import { toHex } from '../../runtime/bytes.ts'
import { textOf } from '../join/runner.ts'
import type { Ask } from './connections.ts'
import type { Blocker, LeasedRow } from './types.ts'

/**
 * InnoDB refreshes its list of transactions only after 100 ms without a reader. So all processes read it together, every 200 ms
 * of the server's clock, and share one refresh.
 */
export async function waitForTick(ask: Ask): Promise<void> {
  await ask('SELECT SLEEP(0.2 - MOD(MICROSECOND(NOW(6)), 200000) / 1000000) AS slept')
}

/** Reads the row's token, committed or not. The read also makes InnoDB list this transaction. */
export async function readToken(ask: Ask, row: LeasedRow): Promise<bigint | undefined> {
  const where = Object.entries(row.key).map(([column, value]) => `${column} = X'${toHex(value)}'`)
  const column = row.token === undefined ? '0' : 'ABS(token)'
  const [found] = await ask(
    `SELECT CAST(${column} AS CHAR) AS token FROM ${row.table} WHERE ${where.join(' AND ')}`,
  )
  return found && BigInt(textOf(found.token))
}

/** Selects the transactions that have been granted an exclusive lock on the record itself, and not only on the gap before it. */
function selectOwners({ table, key }: LeasedRow, isMariadb: boolean): string {
  const data = Object.values(key).map((value) => `0x${toHex(value).toUpperCase()}`)
  const isRow = `lock_data = '${data.join(', ')}'`
  return isMariadb
    ? `SELECT lock_trx_id FROM information_schema.innodb_locks
        WHERE lock_table = CONCAT('\`', DATABASE(), '\`.\`${table}\`') AND lock_index = 'PRIMARY' AND ${isRow}
        AND lock_mode = 'X' AND lock_id <> COALESCE(trx.trx_requested_lock_id, '')`
    : `SELECT CAST(engine_transaction_id AS CHAR) AS id FROM performance_schema.data_locks
        WHERE object_schema = DATABASE() AND object_name = '${table}' AND index_name = 'PRIMARY' AND ${isRow}
        AND lock_mode IN ('X', 'X,REC_NOT_GAP') AND lock_status = 'GRANTED'`
}

/** @returns a list of transaction ids, as SQL. */
async function findOwnersOnMysql(ask: Ask, row: LeasedRow, database: string): Promise<string> {
  const owners = await ask(selectOwners(row, false)).catch((error: unknown) => {
    if (!isDenied(error)) throw error
    return []
  })
  if (owners.length > 0) return owners.map(({ id }) => textOf(id)).join()
  const [status] = await ask('SHOW ENGINE INNODB STATUS')
  return `${findLastWriter(textOf(status?.Status), database, row) ?? 'NULL'}`
}

/** @param token from `readToken`, on the same connection. */
export async function findBlocker(
  ask: Ask,
  row: LeasedRow,
  token: bigint | undefined,
): Promise<Blocker | undefined> {
  // The pause lets the other readers of this tick begin their transactions.
  const [server] = await ask(
    'SELECT VERSION() AS version, DATABASE() AS db, UUID() AS nonce, SLEEP(0.03) AS slept',
  )
  const isMariadb = /mariadb/i.test(textOf(server?.version))
  const owners = isMariadb
    ? selectOwners(row, true)
    : await findOwnersOnMysql(ask, row, textOf(server?.db))
  // `innodb_trx` is a cache, which frequent readers keep from being refreshed. The join with `own` yields rows only if the
  // cache shows this connection's current transaction. On a connection that has had earlier transactions, the nonce in the text
  // of the query proves that the entry is not one of those.
  const nonce = textOf(server?.nonce)
  const isThisTransaction = ask.isNew ? 'TRUE' : `own.trx_query LIKE '%${nonce}%'`
  const [found] = await ask(`SELECT '${nonce}' AS nonce, CAST(trx.trx_id AS CHAR) AS id,
      trx.trx_mysql_thread_id AS thread, trx.trx_rows_modified AS modified, list.time AS idle,
      CONCAT(list.user, ', ', list.host) AS about
    FROM information_schema.innodb_trx AS trx
    JOIN information_schema.innodb_trx AS own
      ON own.trx_mysql_thread_id = CONNECTION_ID() AND ${isThisTransaction}
    JOIN information_schema.processlist AS list ON list.id = trx.trx_mysql_thread_id
    WHERE trx.trx_id IN (${owners})`)
  if (found === undefined) return undefined
  const command = `KILL CONNECTION ${Number(found.thread)}`
  // In a table with tokens, `token` identifies the blocker only if the blocker wrote it. A transaction that has written nothing
  // may have locked the row without a fence, so it is not killed. Neither is one whose token could not be read.
  const isProtected =
    row.token !== undefined && (token === undefined || Number(found.modified) === 0)
  return {
    id: `${found.thread}/${textOf(found.id)}`,
    session: `session ${found.thread} (${textOf(found.about)})`,
    command,
    token,
    // The server counts whole seconds, so one is subtracted to never overstate the idle time.
    idleMs: (Number(found.idle) - 1) * 1_000,
    isProtected,
    end: () =>
      ask(command).then(
        () => true,
        (error: unknown) => {
          // ER_NO_SUCH_THREAD: the session has already ended.
          if (hasErrorCode(error, /^1094$/)) return false
          if (!isDenied(error)) throw error
          return isMariadb ? 'CONNECTION ADMIN' : 'CONNECTION_ADMIN'
        },
      ),
  }
}

/** The account lacks access to a database (1044), to another's session (1095) or to a table (1142), or a privilege (1227). */
export const isDenied = (error: unknown): boolean => hasErrorCode(error, /^(1044|1095|1142|1227)$/)

/** The sessions of this account that have been idle for at least this long. It needs no privilege. */
export async function listIdleSessions(ask: Ask, idleMs: number): Promise<string> {
  const rows = await ask(`SELECT id AS id, host AS host FROM information_schema.processlist
    WHERE command = 'Sleep' AND db = DATABASE() AND time >= ${Math.floor(idleMs / 1_000)} ORDER BY time LIMIT 10`)
  return rows.map(({ id, host }) => `session ${id} (${textOf(host)})`).join(' or ')
}

/** The status shows only the start of a longer field. */
const shownBytes = 30
const escapeLetters: Readonly<Record<string, string>> = {
  '\0': '0',
  '\b': 'b',
  '\t': 't',
  '\n': 'n',
  '\r': 'r',
  '\x1a': 'Z',
}
/** Gives the same text for a value and for its literal, however the client has escaped it. */
const withoutEscapes = (text: string): string =>
  text.replace(/['"\\]/g, '').replace(/\p{Cc}/gu, (control) => escapeLetters[control] ?? control)

/**
 * Reads `SHOW ENGINE INNODB STATUS`, for a MySQL whose Performance Schema is off or may not be read. For each waiting
 * transaction it prints the statement, and then the record that it waits for. The field after the primary key is the six-byte
 * id of the last transaction that wrote the record. For the key `job`, the result here is 0x1a2b:
 *
 *   ------- TRX HAS BEEN WAITING 2 SEC FOR THIS LOCK TO BE GRANTED:
 *   RECORD LOCKS … index PRIMARY of table `shop`.`fences` …
 *    0: len 3; hex 6a6f62; asc job;;
 *    1: len 6; hex 000000001a2b; asc      +;;
 */
function findLastWriter(
  status: string,
  database: string,
  { table, key }: Pick<LeasedRow, 'table' | 'key'>,
): bigint | undefined {
  const values = Object.values(key)
  for (const transaction of status.split('\n---TRANSACTION ').slice(1)) {
    const [query = '', rest = ''] = transaction.split('FOR THIS LOCK TO BE GRANTED:\n')
    const [lock = ''] = rest.split('\n------------------')
    const isRecord = lock.includes(`index PRIMARY of table \`${database}\`.\`${table}\` `)
    if (!isRecord || lock.includes('insert intention waiting')) continue
    const fields = [...lock.matchAll(/^ \d+: len \d+; hex (\w*);.*?(?:\(total (\d+) bytes\);)?$/gm)]
    const isRow = values.every((value, index) => {
      const [, shown = '', total = shown.length / 2] = fields[index] ?? []
      const hex = toHex(value)
      const sizeBytes = hex.length / 2
      if (Number(total) !== sizeBytes || !hex.startsWith(shown)) return false
      // Two long keys can share their length and their start, so the waiting statement must also contain the whole value.
      return sizeBytes <= shownBytes || withoutEscapes(query).includes(withoutEscapes(value))
    })
    const writer = fields[values.length]?.[1]
    if (isRow && writer?.length === 12) return BigInt(`0x${writer}`)
  }
  return undefined
}
