/**
 * The part of a pool of the package "mariadb" that Prisma's adapter uses. Its results have another shape than those of mysql2.
 */
import { Command, type Queryable, type SessionConnection } from './mysql-connection.ts'
import type { Callback, Options } from './shared.ts'

interface Field {
  readonly name: string
  readonly columnType: number
  readonly characterSet: number
  readonly flags: number
  readonly extendedFormat?: string
}

interface Pool extends Queryable {
  readonly config: { readonly connectionLimit: number }
  acquire(): Promise<SessionConnection>
  end(callback: Callback): void
}

/** The names of the protocol's column types from 0, and from 245. */
const lowTypes =
  'DECIMAL TINY SHORT INT FLOAT DOUBLE NULL TIMESTAMP BIGINT INT24 DATE TIME DATETIME YEAR NEWDATE VARCHAR BIT'.split(
    ' ',
  )
const highTypes =
  'JSON NEWDECIMAL ENUM SET TINY_BLOB MEDIUM_BLOB LONG_BLOB BLOB VAR_STRING STRING GEOMETRY'.split(
    ' ',
  )

const exactValues = {
  supportBigNumbers: true,
  bigNumberStrings: true,
  decimalNumbers: false,
  nestTables: false,
}

const toColumn = ({ name, columnType, characterSet, flags, extendedFormat }: Field) => ({
  name: () => name,
  type: lowTypes[columnType] ?? highTypes[columnType - 245],
  collation: { index: characterSet },
  flags,
  dataTypeFormat: extendedFormat,
})

function statements(target: Queryable): object {
  async function query(statement: string | Options, values?: unknown): Promise<object> {
    const options = typeof statement === 'string' ? { sql: statement } : statement
    const command = new Command([{ ...options, ...exactValues }, values], false)
    const [rows, fields] = await target.run(command)
    if (!Array.isArray(rows)) return { ...rows, insertId: BigInt(rows.insertId) }
    return Object.defineProperty(rows, 'meta', { value: (fields as Field[]).map(toColumn) })
  }
  // Both use the text protocol. In the binary one mysql2 sends a bigint as text, and keeps every statement prepared.
  return { query, execute: query }
}

export function mariadbPool(pool: Pool): object {
  return {
    ...statements(pool),
    connectionLimit: pool.config.connectionLimit,
    async getConnection() {
      const connection = await pool.acquire()
      const { release } = connection
      const on = connection.on.bind(connection)
      const off = connection.off.bind(connection)
      return { ...statements(connection), on, off, release, end: release }
    },
    end: () => new Promise((resolve) => pool.end(resolve)),
  }
}
