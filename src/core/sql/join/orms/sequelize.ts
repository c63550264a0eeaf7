/**
 * Statements in a transaction of Sequelize 6.
 */
import { numberPlaceholders, returnsRows } from '../../../runtime/text/sql-text.ts'
import {
  type AsyncRunner,
  endedTransactionError,
  hasMethods,
  noTransactionError,
  parseDialect,
  rowsOf,
  withoutBigint,
} from '../runner.ts'

export interface Sequelize {
  getDialect(): string
  query(text: string, options: object): Promise<unknown>
}

interface SequelizeTransaction {
  readonly sequelize: Sequelize
  readonly finished?: string
  /** Set if this is a savepoint. */
  readonly parent?: SequelizeTransaction
}

export const isSequelize = (value: unknown): value is Sequelize =>
  hasMethods(value, 'getDialect', 'getQueryInterface')

/** Matches a transaction, or a Sequelize instance that was passed by mistake. */
export function isSequelizeObject(tx: object): tx is SequelizeTransaction | Sequelize {
  return (
    isSequelize(tx) || (hasMethods(tx, 'afterCommit') && isSequelize(Reflect.get(tx, 'sequelize')))
  )
}

const hasEnded = ({ finished, parent }: SequelizeTransaction): boolean =>
  Boolean(finished) || (parent !== undefined && parent !== null && hasEnded(parent))

/** Overrides the instance's `query` defaults. A `searchPath` would make two statements of one, which cannot have values. */
const plainRows = { raw: true, plain: false, nest: false, supportsSearchPath: false }

export function sequelizeRunner(transaction: SequelizeTransaction | Sequelize): AsyncRunner {
  if (isSequelize(transaction)) {
    throw noTransactionError(
      'a Sequelize instance',
      'pass the t of sequelize.transaction(async (t) => …)',
    )
  }
  if (hasEnded(transaction)) throw endedTransactionError('Sequelize')
  const { sequelize } = transaction
  const dialect = parseDialect('Sequelize', sequelize.getDialect())
  return {
    dialect,
    sync: false,
    async run({ text, values }) {
      if (hasEnded(transaction)) throw endedTransactionError('Sequelize')
      const hasRows = returnsRows(text, dialect)
      // Sequelize treats a text that begins with INSERT or UPDATE as its own, whatever the type.
      const result = await sequelize.query(`/* holdfast */ ${numberPlaceholders(text, '$')}`, {
        ...plainRows,
        transaction,
        type: hasRows ? 'SELECT' : 'BULKUPDATE',
        ...(values.length > 0 && { bind: values.map(withoutBigint) }),
      })
      if (hasRows) return { rows: rowsOf(result), changed: rowsOf(result).length }
      return { rows: [], changed: Number(result) || 0 }
    },
  }
}
