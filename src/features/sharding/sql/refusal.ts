/** SQL that cannot give the result of one database is refused. */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'

const sentence = (text: string) => (text.endsWith('.') ? text : `${text}.`)

/** The error for a statement that was not sent. Both parts are in the message, because some ORMs keep nothing else. */
export function unsupportedSql(reason: string, remedy: string): InvalidArgumentError {
  return new InvalidArgumentError(`${sentence(reason)} ${sentence(remedy)}`)
}

/** @param index from 0. */
export const missingValueError = (index: number): InvalidArgumentError =>
  unsupportedSql(`Parameter ${index + 1} has no value`, 'Pass a value for each parameter')

export const quotingModeRefusal = (mode: string): InvalidArgumentError =>
  unsupportedSql(
    `The sql_mode of a database has ${mode}, which changes the meaning of quotes or backslashes`,
    'Remove it on the server, or with SET sql_mode on each new connection of the pools in "databases"',
  )
