/**
 * The command line of `holdfast tables`.
 */

import process from 'node:process'
import { requireOneOf } from '../../../core/options/arguments.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { type Command, command } from '../command-line/command.ts'
import { optional } from '../command-line/option.ts'
import { text } from '../command-line/value-kinds.ts'

const dialects: ReadonlyMap<string, SqlDialect> = new Map([
  ['postgres', 'postgres'],
  ['mariadb', 'mysql'],
  ['mysql', 'mysql'],
  ['sqlite', 'sqlite'],
])

export const tables: Command = command({
  name: 'tables',
  about: 'Prints the tables that take part in your own transactions, for your migrations.',
  notes:
    'Features create their tables when the node starts, if the database user may do so. ' +
    'Each statement is idempotent. This is the first version of each table; "holdfast migrate --print" adds later changes.',
  operands: [{ name: 'DATABASE', about: 'postgres, mariadb, mysql or sqlite' }],
  options: {
    schema: optional(text('NAME', 63), 'on Postgres, the schema, as in postgres(pool, { schema })'),
  },
  async run({ schema }, [name = '']) {
    requireOneOf('DATABASE', name, [...dialects.keys()])
    const { renderTablesSql } = await import('./tables.ts')
    process.stdout.write(renderTablesSql(dialects.get(name) ?? 'postgres', schema))
    return 0
  },
})
