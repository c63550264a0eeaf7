/**
 * The driver option `migrate`.
 */
import { InvalidArgumentError } from '../errors/errors.ts'
import { shownValue } from './arguments.ts'

export interface MigrateOption {
  /**
   * Whether the driver applies pending migrations, which includes creating its tables. With `false` it never runs DDL:
   * a pending migration is a `ConfigurationError`, and `npx holdfast migrate` applies it.
   * @defaultValue true
   */
  readonly migrate?: boolean
}

/** @throws {InvalidArgumentError} */
export function migrateOption({ migrate = true }: MigrateOption = {}): boolean {
  if (typeof migrate === 'boolean') return migrate
  throw new InvalidArgumentError(`migrate is ${shownValue(migrate)}; expected true or false`)
}
