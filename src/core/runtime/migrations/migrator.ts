/**
 * Schema migrations: the control flow that all engines share. An engine supplies a `MigrationTarget`.
 *
 * Migrations are additive, so processes of different releases can share a store. A process only asks whether the
 * migrations that it knows are applied, and ignores all others.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { ConfigurationError, outcomeOf, StoreBusyError } from '../../errors/errors.ts'
import { backoffMs } from '../backoff.ts'
import type { Runtime } from '../runtime.ts'
import { sleep } from '../sleep.ts'

/** The migrations of one schema in one store. */
export interface MigrationTarget {
  readonly schema: string
  /** The shell command that applies them, for error messages. */
  readonly command: string
  /** What else the user must know if the routines are pending. It ends the error message. */
  readonly routinesHint?: string | undefined
  /** Names of the migrations that are not applied, in order. Only reads. */
  pending(): Promise<readonly string[]>
  /** Must be safe to repeat after an interruption at any point, and while another process does the same. */
  apply(name: string): Promise<void>
  /** Whether `apply` failed because of a lock timeout or a race with another process. */
  isContention(error: unknown): boolean
}

export interface MigrationContext {
  readonly runtime: Pick<Runtime, 'clock' | 'random' | 'timers'>
  readonly observer?: { event(name: string, fields: Readonly<Record<string, unknown>>): void }
  /** How long to keep retrying one migration that cannot get its locks. Default 30_000. */
  readonly waitMs?: number
}

export const defaultWaitMs = 30_000

/** The name of the migration that creates a schema as it was first released. */
export const baseline = 'baseline'

/** The name of the last step of an SQL schema, which installs the current routines. */
export const routinesStep = 'routines'

/** The name of the step that advances sequences on Postgres: see `sql-sequences.ts`. It is no DDL, so it is always allowed. */
export const sequencesStep = 'sequences'

/** At least 125 ms, so that queries that queued behind a lock request run before the next one. */
const backoff = { baseMs: 250, capMs: 4_000, jitter: 'equal' } as const

/**
 * Applies the pending migrations in order.
 * @param isAllowed `false`: fail if any is pending.
 * @returns the names of those that were pending.
 * @throws {ConfigurationError} a migration is not allowed, or the server refused it. Names the command to run.
 * @throws {StoreBusyError} a migration did not get its locks within `waitMs`.
 */
export async function runMigrations(
  target: MigrationTarget,
  context: MigrationContext,
  isAllowed = true,
): Promise<readonly string[]> {
  const pending = await target.pending()
  if (!isAllowed && pending.some((name) => name !== sequencesStep)) {
    throw new ConfigurationError(
      `the store lacks ${pending.map((name) => `${target.schema}/${name}`).join(', ')}, and the driver has ` +
        `\`migrate: false\`; run "${target.command}"${hintFor(target, pending)}`,
      { details: { schema: target.schema, pending } },
    )
  }
  for (const name of pending) await applyOne(target, name, context)
  return pending
}

function hintFor({ routinesHint }: MigrationTarget, pending: readonly string[]): string {
  return routinesHint && pending.includes(routinesStep) ? `. ${routinesHint}` : ''
}

/** Whether `runMigrations` has refused to create a schema, of which the store has nothing yet. */
export function lacksSchema(error: unknown): boolean {
  const pending = error instanceof ConfigurationError && error.details?.pending
  return Array.isArray(pending) && pending.includes(baseline)
}

async function applyOne(
  target: MigrationTarget,
  name: string,
  { runtime, observer, waitMs = defaultWaitMs }: MigrationContext,
): Promise<void> {
  const migration = `${target.schema}/${name}`
  const deadlineMs = runtime.clock.monotonicMs() + waitMs
  for (let attempt = 1; ; attempt += 1) {
    try {
      await target.apply(name)
      if (name !== baseline) observer?.event('migrationApplied', { migration })
      return
    } catch (cause) {
      const isRetryable = target.isContention(cause) || outcomeOf(cause) === 'unknown'
      if (!isRetryable && outcomeOf(cause) !== 'invalid') throw cause
      // Another process may have applied it, or only the reply was lost. If the server is down, this reports it.
      if (!(await target.pending()).includes(name)) return
      const error = errorMessage(cause)
      const options = { cause, details: { schema: target.schema, migration: name } }
      if (!isRetryable) {
        throw new ConfigurationError(
          `migration ${migration} is pending and could not be applied; run "${target.command}" as a user who may ` +
            `change the schema, or add --print to get the SQL${hintFor(target, [name])}. The cause: ${error}`,
          options,
        )
      }
      if (runtime.clock.monotonicMs() >= deadlineMs) {
        throw new StoreBusyError(
          `migration ${migration} did not finish within ${waitMs} ms: a long transaction or another migration holds ` +
            `its locks. It is safe to try again, or to run "${target.command}". The last attempt: ${error}`,
          options,
        )
      }
      const retryMs = Math.round(backoffMs(backoff, runtime.random, 'migration', attempt))
      observer?.event('migrationDelayed', { migration, error, retryMs })
      await sleep(runtime.timers, retryMs)
      if (!(await target.pending()).includes(name)) return
    }
  }
}
