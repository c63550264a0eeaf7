/**
 * `holdfast migrate`: applies, checks or prints the migrations of one store.
 */

import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { standardErrorEvents } from '../../../core/runtime/nodejs/observers/standard-error.ts'
import {
  type MigrationEngine,
  type MigrationSqlOptions,
  migrate,
  migrationSql,
  pendingMigrations,
} from '../../migrations/migrate.ts'
import { printText } from '../command-line/output.ts'
import { loadEngines } from '../engine-choice.ts'
import { type OpenStore, openStore } from './open-store.ts'

export interface MigrateRequest {
  readonly store: string | undefined
  readonly engine: string | undefined
  readonly print: boolean
  readonly check: boolean
}

const engines: readonly MigrationEngine[] = ['postgres', 'mariadb', 'mysql', 'sqlite']

/** @returns the exit code. */
export async function runMigrate(
  request: MigrateRequest,
  options: MigrationSqlOptions,
): Promise<number> {
  const { print, check } = request
  if (print && check)
    throw new InvalidArgumentError('--print and --check were given; expected one of them')
  const engineName = engines.find((name) => name === request.store)
  if (engineName !== undefined && print) return finish(await migrationSql(engineName, options), 0)
  const { driver, isOldFile, close } = await resolveStore(request, options.schema)
  try {
    if (isOldFile) {
      const remedy = 'run the command without --check and --print'
      return finish(`-- pending: the upgrade of this file from release 0.1; ${remedy}\n`, 1)
    }
    if (print) return finish((await migrationSql(driver, options)) || '-- up to date\n', 0)
    if (check) {
      const pending = await pendingMigrations(driver, options)
      return finish(formatNames('pending', pending), pending.length === 0 ? 0 : 1)
    }
    const applied = await migrate(driver, { ...options, observe: [standardErrorEvents()] })
    const granted = options.grant === undefined ? '' : `granted privileges to ${options.grant}\n`
    return finish(formatNames('applied', applied) + granted, 0)
  } finally {
    close?.()
  }
}

async function resolveStore(
  { store, engine, print, check }: MigrateRequest,
  schema: string | undefined,
): Promise<OpenStore> {
  if (engine === undefined) {
    const url = store ?? process.env.HOLDFAST_MIGRATE_URL
    if (url) return openStore(url, { isReadOnly: print || check, schema })
    throw new InvalidArgumentError(
      'STORE is missing; expected a URL, HOLDFAST_MIGRATE_URL, --engine, or with --print the name of an engine',
    )
  }
  if (store !== undefined) {
    throw new InvalidArgumentError('STORE and --engine were given; expected one of them')
  }
  const { otherwise } = await loadEngines({ file: undefined, engine })
  // The module's own client would keep the process alive.
  const exit = () => process.stdout.write('', () => process.exit())
  return { driver: otherwise as OpenStore['driver'], close: () => void setImmediate(exit) }
}

const formatNames = (verb: string, names: readonly string[]): string =>
  names.map((name) => `${verb} ${name}\n`).join('') || 'up to date\n'

function finish(text: string, exitCode: number): number {
  printText(text)
  return exitCode
}
