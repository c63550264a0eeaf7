/**
 * With `innodb_snapshot_isolation`, MariaDB rolls back a transaction that locks a row which is newer than its snapshot.
 * Holdfast locks rows in order to read their latest version, so it turns that check off for each of its statements.
 *
 * `SET STATEMENT` needs no round trip and no privilege, and the server restores the session's value even after an error. It
 * stands in a versioned comment, which MySQL and older versions of MariaDB skip.
 */
import { hasErrorCode, messagesOf } from '../../errors/client-error.ts'

/** 10.6.18 was the first version with the setting. Some later ones lack it, such as 10.11.7, but none from 11.4.2 on. */
const versions = { first: 10_06_18, all: 11_04_02 }
/** Shared by the process, because the transaction of an ORM does not say which server it is on. */
let versionMin = versions.first

const prefix = /^\/\*M!\d+ SET STATEMENT [^*]*\*\/ /
const ownStatement = /^\s*(?:select|insert|update|delete|call)\b.*(?<![@\w])holdfast_/is
const plainInsert = /^\s*insert\s+into\b(?!.*\b(?:on\s+duplicate|select)\b)/is

/** Whether the statement can lock an existing row of Holdfast's tables. At SERIALIZABLE, every read does. */
export const locksOwnRows = (text: string): boolean =>
  ownStatement.test(text) && !plainInsert.test(text)

/** The statement as it was before `withoutSnapshotCheck`. */
export const bareStatement = (text: string): string => text.replace(prefix, '')

/** Records that this process uses a MariaDB without the setting. */
export function noteMissingSnapshotCheck(): void {
  versionMin = versions.all
}

const setting = 'innodb_snapshot_isolation'
/**
 * If the session has the built-in default, `SET STATEMENT` restores the global value in its place. Where those differ, this
 * expression is invalid, so that the caller finds out and can repair the session.
 */
const offIfRestorable = `IF(@@${setting} <> @@global.${setting} AND @@${setting} = (@@version > '11.6'), 2, 0)`

export interface StatementSender<Result> {
  /** @param isRepeat the server has refused the setting, and has not run the statement. */
  run(text: string, isRepeat?: boolean): Promise<Result>
  /** Runs a statement without values on the same connection. */
  set(text: string): Promise<unknown>
}

export async function withoutSnapshotCheck<Result>(
  text: string,
  { run, set }: StatementSender<Result>,
): Promise<Result> {
  const withValue = (value: string): string =>
    `/*M!${versionMin} SET STATEMENT ${setting} = ${value} FOR */ ${text}`
  try {
    return await run(withValue(offIfRestorable))
  } catch (error) {
    const messages = messagesOf(error)
    if (!messages.includes(`'${setting}'`) && !hasErrorCode(error, /^1193$/)) throw error
    if (!hasErrorCode(error, /^1231$/) && !messages.includes("can't be set")) {
      noteMissingSnapshotCheck()
      return run(text, true)
    }
  }
  const restore = () => set(`SET SESSION ${setting} = 1 - @@global.${setting}`)
  const result = await run(withValue('0'), true).catch(async (error: unknown) => {
    await restore().catch(() => {}) // the caller needs the first error
    throw error
  })
  await restore()
  return result
}
