/**
 * The SQL types and expressions that the statements for MySQL and MariaDB share with the procedures in `routines/`.
 */
import { errnoOf } from './server/errors.ts'

export type ServerKind = 'mariadb' | 'mysql'

/** Adapts a statement that uses `varchar` or `longText` to MySQL, which has another name for their collation. */
export const withMysqlCollation = (text: string): string =>
  text.replaceAll('utf8mb4_nopad_bin', 'utf8mb4_0900_bin')

/** Whether a procedure has signalled that the server lost data that the caller had seen. */
export const isReset = (error: unknown): boolean => errnoOf(error) === 45_001

/** A text type that is compared byte by byte, including trailing spaces. */
export const varchar = (lengthMax: number): string =>
  `varchar(${lengthMax}) character set utf8mb4 collate utf8mb4_nopad_bin`
export const longText = 'longtext character set utf8mb4 collate utf8mb4_nopad_bin'

/** The server's clock in microseconds. In UTC, as local times repeat an hour each autumn. */
export const nowUs = `timestampdiff(microsecond, '1970-01-01', utc_timestamp(6))`
