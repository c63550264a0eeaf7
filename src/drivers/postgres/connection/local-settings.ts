/**
 * Settings for the rest of one statement, without another round trip. Each helper wraps an argument that the statement
 * needs before it reads a row, so the setting takes effect first. It ends with the statement's transaction.
 */
import { sqlStateOf } from '../server/errors.ts'

const withSetting = (argument: string, name: string, value: string): string =>
  `(case when set_config('${name}', ${value}, true) is not null then ${argument} end)`

/** @param timeoutMs a parameter, such as `$3`. */
export const withLockTimeout = (argument: string, timeoutMs: string): string =>
  withSetting(argument, 'lock_timeout', `${timeoutMs}::int::text`)

/**
 * Wraps an argument of a SQL function. Otherwise a plan that the function makes for a small table would keep scanning all of
 * it.
 */
export const withIndexScans = (argument: string): string =>
  withSetting(argument, 'enable_seqscan', "'off'")

export const isLockTimeout = (error: unknown): boolean => sqlStateOf(error) === '55P03'
