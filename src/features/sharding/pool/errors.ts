/**
 * The errors of a pool session. Where one database would fail too, they have its codes, because ORMs retry by them.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { guardError } from '../guard/errors.ts'
import { logicalName } from '../migrate/names.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { PoolContext } from './context.ts'

const codes = {
  deadlock: ['40P01', 'ER_LOCK_DEADLOCK', 1213, '40001'],
  serialization: ['40001', 'ER_LOCK_DEADLOCK', 1213, '40001'],
  lockTimeout: ['55P03', 'ER_LOCK_WAIT_TIMEOUT', 1205, 'HY000'],
  aborted: ['25P02', 'ER_XA_RBROLLBACK', 1402, 'XA100'],
  readOnly: ['25006', 'ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION', 1792, '25006'],
  active: ['25001', 'ER_CANT_CHANGE_TX_CHARACTERISTICS', 1568, '25001'],
  noSavepoint: ['3B001', 'ER_SP_DOES_NOT_EXIST', 1305, '42000'],
  noTransaction: ['25P01', 'ER_SP_DOES_NOT_EXIST', 1305, '42000'],
  syntax: ['42601', 'ER_PARSE_ERROR', 1064, '42000'],
} as const

export function databaseError(
  { engine }: PoolContext,
  kind: keyof typeof codes,
  message: string,
): Error {
  const [postgresCode, code, errno, sqlState] = codes[kind]
  const fields =
    engine === 'postgres'
      ? { code: postgresCode, severity: 'ERROR' }
      : { code, errno, sqlState, sqlMessage: message }
  return Object.assign(new Error(message), fields)
}

export const movedError = (context: PoolContext): Error =>
  databaseError(
    context,
    'serialization',
    'could not serialize access, because a resharding has moved rows since the snapshot of this transaction; try restarting the transaction',
  )

/** Shutdown, killed connection, and idle timeout. */
const closingNumbers = [1053, 1927, 4031]

/** Whether the statement may have got no answer. Errors such as a `TypeError` come from converting a value. */
export function isConnectionLost(error: unknown): boolean {
  if (isHoldfastError(error)) return false
  const { severity, code, sqlState, errno, fatal } = Object(error)
  if (code === undefined && Object(error).constructor !== Error) return false
  if (severity !== undefined)
    return /^(080|57P|25P0[34])/.test(code) || /FATAL|PANIC/.test(severity)
  return !sqlState || fatal === true || closingNumbers.includes(errno)
}

export const lostError = (shard: string, cause: unknown): Error =>
  new UnavailableError(
    `the connection to shard "${shard}" was lost, and nothing was committed: ${errorMessage(cause)}`,
    { cause, details: { shard } },
  )

export const unknownCommitError = (shard: string, cause: unknown): Error =>
  new OutcomeUnknownError(
    `the commit in shard "${shard}" got no answer, and may have happened: ${errorMessage(cause)}`,
    { cause, details: { shard } },
  )

/** Where messages quote the user's values, which must stay as they are. */
const values = /=\(.*\)|contains \(.*\)|(?:entry|value:) '.*'(?= for )|: ".*"$/
const valuesOrName = new RegExp(`${values.source}|(?<=["'\`.])[\\w$]+(?=["'\`.])`, 'gs')

/** Gives a database's error the names and the SQL that the caller has used. */
export function toLogicalError({ set }: PoolContext, error: unknown, text: string): unknown {
  const translated = guardError(error)
  if (!(translated instanceof Error) || isHoldfastError(translated)) return translated
  const fields: Record<string, unknown> = Object(error)
  const { message } = translated
  const change = (field: string, to: (value: string) => string): void => {
    if (typeof fields[field] === 'string') fields[field] = to(fields[field])
  }
  for (const field of ['table', 'constraint']) change(field, (name) => logicalName(set, name))
  for (const field of ['message', 'sqlMessage', 'detail', 'hint'])
    change(field, (value) => value.replace(valuesOrName, (part) => logicalName(set, part)))
  change('stack', (stack) => stack.replace(message, () => translated.message))
  change('sql', () => text)
  return error
}

export const acrossShardsRefusal = (one: string, other: string): Error =>
  unsupportedSql(
    `One transaction cannot write or lock both ${one} and ${other}, because they can be in different databases`,
    "Use a transaction for each, or pool({ acrossShards: 'atomic' })",
  )
