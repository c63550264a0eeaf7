/**
 * The options of `tableChanges`, and the feed that they define.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireList,
  requireObject,
  requireText,
} from '../../core/options/arguments.ts'
import { migrateOption } from '../../core/options/migrate-option.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'

export interface TableChangesOptions<Columns = string | readonly string[]> {
  /**
   * The table in the node's `database`, spelled as in the catalog and without quotes: `products` or `shop.products`. If a
   * name contains a dot, give the parts as a list.
   */
  readonly table: string | readonly string[]
  /** The column that identifies a row, or a list of up to 16. It need not be unique. Rows with a NULL in it give no change. */
  readonly key: Columns
  /**
   * Whether `node.start()` installs the triggers. With `false` it fails unless the statements of `sql()` have been run.
   * @defaultValue the `migrate` of the driver
   */
  readonly migrate?: boolean
  /**
   * On MySQL and MariaDB: the names of foreign keys whose cascades may change the table unnoticed.
   * @defaultValue none, so such a table is refused
   */
  readonly acceptCascades?: readonly string[]
  /**
   * The poll interval, which is most of the delay after a commit. One process polls for each cache, and one for all groups. 5 to 60_000.
   * @defaultValue 40 on Postgres, otherwise 200
   */
  readonly everyMs?: number
}

/** One table with one key, under one name. It is stored as JSON. */
export interface Feed {
  /** A digest of the other fields, so that two deploys with different keys have separate triggers. */
  readonly id: string
  readonly namespace: string
  readonly name: string
  readonly schema?: string | undefined
  readonly table: string
  readonly columns: readonly string[]
}

/** How the key columns of a table compare text. */
export interface KeyComparison {
  /** `007` equals `7`, and `4.50` equals `4.5`. */
  readonly foldsNumbers: boolean
  /** Case, accents or padding may make no difference. */
  readonly foldsText: boolean
}

const names = optionNames<TableChangesOptions>(
  { table: true, key: true, migrate: true, acceptCascades: true, everyMs: true },
  { keys: 'key', primaryKey: 'key', schema: 'table' },
)

/** @throws {InvalidArgumentError} */
export function defineFeed(node: HoldfastNode, name: string, options: TableChangesOptions): Feed {
  const subject = `the table changes "${name}"`
  requireObject(`options of ${subject}`, options, ['table', 'key'])
  checkOptionNames(node, subject, options, names)
  migrateOption(options)
  const { table, key, acceptCascades = [], everyMs } = options
  if (everyMs !== undefined) requireInteger(`everyMs of ${subject}`, everyMs, 5, 60_000)
  const path = typeof table === 'string' ? table.split('.') : table
  const columns = typeof key === 'string' ? [key] : key
  requireNames(`table of ${subject}`, path, 2)
  requireNames(`key of ${subject}`, columns, 16)
  if (acceptCascades?.length !== 0)
    requireNames(`acceptCascades of ${subject}`, acceptCascades, 100)
  const { namespace, runtime } = node
  const identity = JSON.stringify([namespace, name, path, columns])
  return {
    id: runtime.cryptography.hmac(new Uint8Array(32), identity).slice(0, 16),
    namespace,
    name,
    schema: path.at(-2),
    table: path.at(-1) as string,
    columns: [...columns],
  }
}

function requireNames(subject: string, list: readonly string[], lengthMax: number): void {
  requireList(subject, list, lengthMax)
  for (const name of list) {
    requireText(subject, name, 128)
    // It would end the quoted body of a function on Postgres.
    if (name.includes('$holdfast'))
      throw new InvalidArgumentError(`${subject} contains "$holdfast"; expected a name without it`)
  }
}
