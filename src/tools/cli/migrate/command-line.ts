/**
 * The command line of `holdfast migrate`.
 */
import { joinedNames } from '../../migrations/joined-names.ts'
import { type Command, command } from '../command-line/command.ts'
import { flag, optional, withDefault } from '../command-line/option.ts'
import { listOf, oneOf, text, wholeNumber } from '../command-line/value-kinds.ts'

export const migrate: Command = command({
  name: 'migrate',
  about: 'Creates or updates the tables and functions of Holdfast, or prints their SQL.',
  notes:
    'Safe to repeat, to interrupt, and to run while services are running. Afterwards a service needs no DDL rights. ' +
    'Without STORE, the URL is read from HOLDFAST_MIGRATE_URL, which keeps its password out of the process list. ' +
    `The names for --tables: ${joinedNames.join(', ')}.`,
  operands: [
    {
      name: 'STORE',
      about:
        'postgres://…, mysql://…, mariadb://…, redis://… or sqlite:FILE; with --print also postgres, mariadb, mysql or sqlite',
      count: 'at most one',
    },
  ],
  options: {
    print: flag(
      'print the SQL and change nothing: all of it for an engine, the pending part for a URL',
    ),
    check: flag('list the pending migrations and change nothing; exit code 1 if there are any'),
    tables: optional(
      listOf(oneOf([...joinedNames, 'all', 'none'], 'NAME')),
      'the tables that join your transactions: all (the default), none, or some names',
    ),
    'no-stores': flag('leave out the tables behind locks, queues, records and the other ports'),
    schema: optional(text('NAME', 63), 'on Postgres, the schema, as in postgres(pool, { schema })'),
    grant: optional(
      text('ROLE', 255),
      'give this role, or user@host, the privileges that a service needs',
    ),
    'no-delimiter': flag(
      'print no DELIMITER lines, for a tool that sends the whole script to MariaDB',
    ),
    namespace: optional(text('NAME', 100), 'the namespace to migrate; required on Redis'),
    engine: optional(
      text('FILE'),
      'in place of STORE: a module that exports a driver as "otherwise", for Sentinel or your own pool',
    ),
    'wait-ms': withDefault(
      wholeNumber(0, 86_400_000),
      '600000',
      'how long to keep retrying a migration that cannot get its locks',
    ),
  },
  async run(values, [store]) {
    const { runMigrate } = await import('./migrate.ts')
    const { print, check, engine, grant, namespace, tables = ['all'] } = values
    return runMigrate(
      { store, engine, print, check },
      {
        tables: tables.includes('all')
          ? undefined
          : joinedNames.filter((name) => tables.includes(name)),
        stores: !values['no-stores'],
        delimiter: !values['no-delimiter'],
        waitMs: values['wait-ms'],
        grant,
        schema: values.schema,
        namespace,
      },
    )
  },
})
