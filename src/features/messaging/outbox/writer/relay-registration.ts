/**
 * Records in a database which outboxes are relayed from it. One process can then send in the databases of many tenants, while a
 * database of another service, or a copy, is refused.
 *
 * Stored format: further rows of `holdfast_database`, whose `id` is a digest of the outbox and the name of the database.
 */
import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { SqlDialect, TransactionPart } from '../../../../core/ports/transaction.ts'
import { databaseNameOf } from '../../../../core/runtime/text/database-location.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'

/** The column `one` is a SMALLINT. */
const numberMax = 32_767
const attemptsMax = 20

const toDigest = ({ runtime }: HoldfastNode, path: string, location: string): string =>
  runtime.cryptography.hmac(new Uint8Array(32), `${path}\0${databaseNameOf(location)}`)

const summarySql = `SELECT max(one) AS highest, max(CASE WHEN one = 1 THEN id END) AS id,
  count(CASE WHEN id = ? THEN 1 END) AS found FROM holdfast_database`

export async function registerRelay(
  node: HoldfastNode,
  database: DatabaseStore,
  path: string,
  location: string,
): Promise<void> {
  const digest = toDigest(node, path, location)
  const insert = 'INTO holdfast_database (one, id) VALUES (?, ?)'
  const text =
    database.dialect === 'mysql'
      ? `INSERT IGNORE ${insert}`
      : `INSERT ${insert} ON CONFLICT DO NOTHING`
  // Concurrent relays may take the same number. One that keeps losing registers at its next start.
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const [row] = (await database.run({ text: summarySql, values: [digest] })).rows
    const number = Number(row?.highest ?? 1) + 1
    if (Number(row?.found) > 0 || number > numberMax) return
    await database.run({ text, values: [number, digest] })
  }
}

export interface OtherDatabase {
  readonly dialect: SqlDialect
  readonly path: string
  /** The location of the transaction, and that of the node. */
  readonly found: string
  readonly own: string
  readonly ownId: string | undefined
}

/** Whether the transaction's database, which is not the node's, has a relay of this outbox. */
export function* hasOwnRelay(node: HoldfastNode, other: OtherDatabase): TransactionPart<boolean> {
  const { dialect, path, found, own, ownId } = other
  if (dialect === 'postgres') {
    // A denied read would abort the transaction.
    const text = `SELECT CAST(has_table_privilege(to_regclass('holdfast_database'), 'SELECT') AS text) AS allowed`
    const { rows } = yield { text, values: [] }
    if (rows[0]?.allowed === 'false') return false
  }
  const [row] = (yield { text: summarySql, values: [toDigest(node, path, found)] }).rows
  if (row?.id == null) return false
  // A copy under the same name has the registration of its original, and could not get a lease of its own.
  if (textOf(row.id) === ownId && databaseNameOf(found) === databaseNameOf(own)) return false
  return Number(row.found) > 0
}
