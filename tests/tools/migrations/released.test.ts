/**
 * Released migrations never change, because stores that applied them would not get the change. `released.json` has a digest
 * of each. Append to it; never edit it.
 */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import {
  findCreatedObjects,
  migrationNames,
  recordedNames,
} from '../../../src/core/runtime/migrations/sql-schema.ts'
import { schemaStatements } from '../../../src/core/runtime/migrations/sql-statements.ts'
import { format as postgresFormat } from '../../../src/drivers/postgres/server/schema.ts'
import { redisMigrations } from '../../../src/drivers/redis/server/migrations.ts'
import { migrations as sqliteFormats } from '../../../src/drivers/sqlite/migrations.ts'
import { joinedSchemas, storeSchemas } from '../../../src/tools/migrations/catalogue.ts'

const dialects = ['postgres', 'mysql', 'sqlite'] as const
const schemasOf = (dialect) => [...storeSchemas[dialect], ...Object.values(joinedSchemas)]
const hash = (value) =>
  createHash('sha256').update(JSON.stringify(value)).digest('hex').slice(0, 16)

const digestsOf = (schema, dialect) =>
  migrationNames(schema, dialect)
    .filter((name) => name !== 'routines')
    .map((name) => {
      const content = schema.migrations.find((one) => one.name === name) ?? schema.baseline
      return `${name} ${hash(content[dialect])}`
    })

/** By schema, its migrations in order as `name digest`. */
function current(): Record<string, string[]> {
  const sql = dialects.flatMap((dialect) =>
    schemasOf(dialect).map((schema) => [`${dialect} ${schema.name}`, digestsOf(schema, dialect)]),
  )
  return {
    ...Object.fromEntries(sql),
    ...Object.fromEntries(
      storeSchemas.mariadb.map((schema) => [`mariadb ${schema.name}`, digestsOf(schema, 'mysql')]),
    ),
    'sqlite file': sqliteFormats.map((script, index) => `format-${index + 1} ${hash(script)}`),
    'redis stores': redisMigrations.map(({ name }) => name),
  }
}

const recorded = JSON.parse(readFileSync(new URL('released.json', import.meta.url), 'utf8'))

test('no recorded migration was changed, removed or reordered; append a new one instead', () => {
  const today = current()
  for (const [schema, migrations] of Object.entries<string[]>(recorded)) {
    expect(today[schema]?.slice(0, migrations.length), schema).toEqual(migrations)
  }
})

/** These had only routines. Stores list them as applied, so a new migration with such a name would be skipped. */
const retired = {
  postgres: {
    stores: [
      'lease-lookups',
      'rate-changes',
      'topic-reads',
      'saved-rates',
      'queue-byte-limit',
      'rate-steps',
      'lease-priority',
    ],
    jobs: ['byte-limits'],
  },
  mysql: {
    stores: [
      'queue-cancel-frees-id',
      'detect-reset',
      'queue-pause-and-discard',
      'rate-changes',
      'byte-limits',
      'saved-rates',
      'rate-steps',
    ],
  },
}

test.each(dialects)('no migration on %s has a name that stores already list', (dialect) => {
  for (const schema of schemasOf(dialect)) {
    const names = schema.migrations.flatMap(recordedNames)
    const all = [...names, ...(retired[dialect]?.[schema.name] ?? [])]
    expect(all, schema.name).toEqual([...new Set(all)])
  }
})

test('every migration is recorded in released.json', () => {
  expect(recorded).toEqual(current())
})

test('the format numbers stay, because a release refuses a newer one', () => {
  expect(postgresFormat).toBe(1)
  expect(sqliteFormats).toHaveLength(2)
})

test.each(dialects)('no migration on %s replaces a routine, drops or renames', (dialect) => {
  const routines = schemasOf(dialect)
    .flatMap((schema) => findCreatedObjects(schemaStatements(schema, dialect)))
    .filter(({ kind }) => kind === 'function' || kind === 'procedure')
    .map(({ name }) => name)
  expect(routines.filter((name, index) => routines.indexOf(name) !== index)).toEqual([])
  for (const { migrations } of schemasOf(dialect)) {
    const names = migrations.map(({ name }) => name)
    expect(new Set([...names, 'baseline', 'routines']).size).toBe(names.length + 2)
    for (const migration of migrations) {
      expect(migration.name).toMatch(/^[a-z0-9-]{1,100}$/)
      // A public function cannot get a new name.
      const allowed = 'alter function holdfast_begin_job set search_path'
      expect(JSON.stringify(migration[dialect] ?? []).replace(allowed, '')).not.toMatch(
        /\b(drop (table|column|function|procedure)|rename|alter (function|procedure))\b/i,
      )
    }
  }
})

test.each(dialects)('every object on %s is of a kind that is detected and granted', (dialect) => {
  for (const schema of schemasOf(dialect)) {
    const statements = schemaStatements(schema, dialect)
    const created = statements.join('\n').match(/^\s*create /gim) ?? []
    expect(findCreatedObjects(statements), schema.name).toHaveLength(created.length)
  }
})
